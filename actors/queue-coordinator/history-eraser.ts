/** Pending moves, reports and errors stay in the state log until a snapshot replaces them. This takes snapshots in time. */

import type { PartitionId } from '../../src/model/ids.ts';
import { eraseWithinMsOf, ROUND_MS_MIN } from '../../src/model/topics/erasure.ts';
import type { StateLog } from '../state/log.ts';
import type { CoordinatorRecord } from './engine.ts';
import type { Queues } from './roles.ts';

export function eraseHistoryInRounds(engine: Queues, stateLog: StateLog<CoordinatorRecord>): void {
  const { client, state, mover } = engine;
  const check = (log: PartitionId): void => {
    const withinMs = eraseWithinMsOf(client.metadata, client.topics.ownerOf(log)?.topic);
    if (withinMs !== undefined) stateLog.eraseWithin(withinMs);
  };
  client.after(ROUND_MS_MIN, () => {
    if (client.metadata.eraseWithinMs() !== undefined) {
      for (const log of [...state.routed.keys(), ...mover.state.targets.keys()]) check(log);
      for (const { window } of state.queues.values()) if (!window.backlog.indexed) check(window.backlog.log);
    }
    eraseHistoryInRounds(engine, stateLog);
  });
}
