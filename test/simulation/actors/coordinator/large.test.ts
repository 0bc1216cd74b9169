/** Commits and group state larger than one log batch must not disturb other groups. */
import test from 'ava';
import type { CoordinatorResponse } from '../../../../actors/coordinator/contract.ts';
import { coordinatorOf } from '../../../../src/core/group/hash.ts';
import { id } from '../../../../src/model/ids.ts';
import { COMMIT_METADATA_CHARS_MAX } from '../../../../src/model/limits.ts';
import type { Topic } from '../../../../src/model/topics/topic.ts';
import type { ReplyOf } from '../../../../src/requests/request.ts';
import { type Answer, coordinator, StorageNode } from '../../../support/actors/state-storage-world.ts';

const GROUP = 'billing';
/** A second group on the same coordinator. */
const OTHER = Array.from({ length: 1_000 }, (_, n) => `g${n}`).find(
  (name) => coordinatorOf(name) === coordinatorOf(GROUP),
) as string;
const PARTITIONS = 1_900;
/** Two UTF-8 bytes per character, so the total exceeds the batch limit but not the coordinator's memory limit. */
const METADATA = 'é'.repeat(COMMIT_METADATA_CHARS_MAX);

class Committing extends StorageNode {
  readonly topic: Topic;

  constructor() {
    super(1, 1);
    const create = { type: 'create', name: 'orders', partitions: PARTITIONS, settings: {}, onDemand: true };
    this.topic = this.ask('catalog', create).topic as Topic;
  }

  /** Commits without retrying, and returns the fault code or response type. */
  commit(group: string, from: number, count: number, metadata: string): string {
    const offsets = Array.from({ length: count }, (_, n) => {
      const place = { topic: this.topic.id, partition: id<never>(from + n) };
      return { ...place, offset: id<never>(1), leaderEpoch: -1, metadata };
    });
    const ask = { call: 'commitOffsets', group, member: '', generation: -1, offsets };
    const request = this.send(coordinator(group), asking(ask));
    for (let ms = 0; ms < 3_000 && this.answer(request) === undefined; ms += 5) this.world.clock.advance(5);
    const response = this.answer(request) as unknown as CoordinatorResponse | undefined;
    return response?.type === 'refused' ? response.fault.code : (response?.type ?? 'nothing');
  }
}

const asking = (ask: Record<string, unknown>): Answer => ({ type: 'ask', client: 'test', host: '127.0.0.1', ask });

test('a commit larger than a batch succeeds without disturbing another group', (t) => {
  const node = new Committing();
  const beat = { call: 'heartbeat', group: OTHER, member: 'm' } as const;
  const joining = { ...beat, epoch: 0, waitMs: 0, topics: ['orders'], sessionMs: 60_000 };
  const { epoch } = node.call<ReplyOf<'heartbeat'>>(joining);
  const held = node.send(coordinator(OTHER), asking({ ...beat, epoch, waitMs: 10_000 }));
  node.world.clock.advance(5);
  t.is(node.commit(GROUP, 0, PARTITIONS, METADATA), 'answered');
  t.is(node.answer(held), undefined);
  t.deepEqual(node.problems, []);
});

test('a group larger than a batch can be snapshotted', (t) => {
  const node = new Committing();
  const part = PARTITIONS / 5;
  for (let round = 0; round < 4; round++)
    for (let from = 0; from < PARTITIONS; from += part) node.commit(GROUP, from, part, METADATA);
  const log = node.ask(`partition/${coordinatorOf(GROUP)}`, { type: 'describe' });
  t.true((log.begin as number) > 0, 'the log was trimmed after a snapshot');
  for (let n = 0; n < 5; n++) t.is(node.commit(OTHER, n, 1, ''), 'answered');
  t.deepEqual(node.problems, []);
});
