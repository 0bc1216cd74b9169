/**
 * Topics without fsync can lose records and then reuse their offsets. Before such a log is read in a new epoch, the
 * entries and acks beyond the end of the old epoch are discarded. On a standalone node, each start is a new epoch.
 */
import type { PartitionId } from '../../src/model/ids.ts';
import { type PartitionReply, RETRY_MS } from '../delivery/broker-client.ts';
import type { Waiter } from '../delivery/record-reader.ts';
import type { Reads, StateWriter } from './roles.ts';
import type { Router } from './router.ts';

export function lossGuard(engine: Reads & StateWriter, router: Router) {
  const checking = new Map<PartitionId, Set<Waiter>>();

  function mayRead(log: PartitionId, waiter: Waiter): boolean {
    const { client, state, init } = engine;
    const settings = client.topics.ownerOf(log)?.topic.settings;
    const known = state.epochs.get(log);
    if (
      settings === undefined ||
      (known === undefined && settings.engine !== 'memory' && settings.durability === 'fsync')
    )
      return true;
    const epoch = client.metadata.clustered ? (client.metadata.cluster.placementOf(log)?.epoch ?? 0) : init.startedAt;
    if (known === epoch) return true;
    if (!checking.has(log)) check(log, known, epoch);
    checking.get(log)?.add(waiter);
    return false;
  }

  function check(log: PartitionId, known: number | undefined, epoch: number): void {
    const { client, reader, state } = engine;
    const waiters = new Set<Waiter>();
    checking.set(log, waiters);
    const finish = (): void => {
      checking.delete(log);
      for (const waiter of waiters) waiter.wake();
    };
    const received = (response: PartitionReply<'found' | 'described'>): void => {
      if (response.type === 'refused') return void client.after(RETRY_MS, finish);
      const end = response.type === 'found' ? response.offset : response.opened;
      reader.forget(log);
      if (known === undefined || end < 0) engine.propose({ type: 'epoch', log, epoch });
      else {
        engine.propose({ type: 'epoch', log, epoch, end });
        engine.pages.refreshStale();
        router.rewound(log, end);
        for (const queue of state.queues.values()) queue.wake();
      }
      finish();
    };
    if (client.metadata.clustered)
      client.partition<'found'>(log, { type: 'epochEnd', epoch: known ?? epoch, leaderEpoch: epoch }, received);
    else client.partition<'described'>(log, { type: 'describe' }, received);
  }

  return mayRead;
}
