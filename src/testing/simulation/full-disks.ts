/** Checks that freeing space needs none: while all disks are full, clients consume and delete, and then writers resume. */

import { crc32c } from '@node-rs/crc32';
import { FreeSpace } from '../../core/log/free-space.ts';
import { id, type Offset, type PartitionIndex } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { BatchBuilder } from '../../records/batch-builder.ts';
import type { ReplyOf, Request } from '../../requests/request.ts';
import type { SimulatedCluster, Task } from './cluster.ts';
import { fillDisks } from './faults.ts';

/** The clients of one protocol. */
export interface DiskUser {
  readonly name: string;
  /** One attempt. Returns whether the write was acknowledged. */
  write(): Task<boolean>;
  /** Consumes and deletes, and retries each step until it succeeds. It calls `begin` before each step. */
  free(begin: (step: string) => void): Task;
}

export interface FullDiskOptions {
  /** Default: {@link fillDisks}. Returns the function that makes room again. */
  readonly fill?: () => () => void;
  /** Runs once the disks are full, before the clients free anything. */
  readonly disturb?: () => Task;
}

/** The time for all steps of a user, and for its writer to resume. */
const STALL_MS_MAX = 20_000;
const BACKLOG = 20;

/** The cluster must be healthy. */
export function* checkFullDisks(
  cluster: SimulatedCluster,
  users: readonly DiskUser[],
  { fill = () => fillDisks(cluster), disturb }: FullDiskOptions = {},
): Task {
  const states = users.map((user) => ({ user, written: 0, step: '' }));
  let isOver = false;
  function* keepWriting(state: (typeof states)[number]): Task {
    while (!isOver)
      if (yield* state.user.write()) {
        state.written++;
        yield* cluster.sleep(0, 60);
      } else yield* cluster.sleep(100, 500);
  }
  function* expect(what: string, missing: () => readonly string[]): Task {
    for (let waitedMs = 0; missing().length > 0; waitedMs += 100) {
      if (waitedMs >= STALL_MS_MAX) return cluster.violate(`${what}: ${missing().join('; ')}`);
      yield* cluster.sleep(100);
    }
  }
  const writersBelow = (goals: readonly number[]) => () =>
    states.filter(({ written }, index) => written < (goals[index] as number)).map(({ user }) => user.name);
  const accepting = (): string[] =>
    cluster.nodes.flatMap(({ name, inits }) =>
      inits.some(({ metadata }) => FreeSpace.of(metadata).refusal === null) ? name : [],
    );

  for (const state of states) cluster.spawn(keepWriting(state));
  yield* expect('no backlog was written', writersBelow(states.map(() => BACKLOG)));
  cluster.trace('fault: all-disks-full, until the clients have consumed and deleted');
  const makeRoom = fill();
  yield* expect('a full disk went unnoticed', accepting);
  if (disturb !== undefined) yield* disturb();
  yield* cluster.sleep(3_000);
  const before = states.map(({ written }) => written);
  const freeing = states.map((state) =>
    cluster.spawn(
      state.user.free((step) => {
        state.step = step;
      }),
    ),
  );
  yield* expect('stalled while all disks were full', () =>
    states.filter((_, index) => !freeing[index]?.()).map(({ user, step }) => `${user.name}, ${step}`),
  );
  for (const [index, { user, written }] of states.entries())
    if (written > (before[index] as number)) cluster.violate(`full disks accepted new messages: ${user.name}`);
  makeRoom();
  yield* expect('writers did not resume', writersBelow(before.map((written) => written + 1)));
  isOver = true;
}

/** A native client that reads a partition, commits an offset, shortens retention and deletes a topic. */
export function* partitionUser(cluster: SimulatedCluster): Task<DiskUser> {
  const [writer, client] = [cluster.client('full-disk-writer'), cluster.client('full-disk-reader')];
  const { topic } = yield* cluster.call(client, { call: 'createTopic', name: 'filling', partitions: 1, settings: {} });
  yield* cluster.call(client, { call: 'createTopic', name: 'unwanted', partitions: 1, settings: {} });
  const topicPartition = { topic: topic.id, partition: id<PartitionIndex>(0) };
  function* until<R extends Request>(request: R, isDone: (reply: ReplyOf<R['call']>) => boolean): Task {
    while (!isDone(yield* cluster.call(client, request))) yield* cluster.reconnect(client);
  }
  const hasNoFault = ({ parts }: { readonly parts: readonly object[] }): boolean =>
    parts.every((part) => !('fault' in part && part.fault));
  return {
    name: 'native partitions',
    *write() {
      const builder = new BatchBuilder();
      builder.add(cluster.world.clock.now(), null, 'record');
      const parts = [{ ...topicPartition, batch: builder.finish(crc32c) }];
      const [reply] = yield* cluster.pipeline(writer, [{ call: 'produce', acks: 'all', timeoutMs: 2_000, parts }]);
      return Boolean(reply && hasNoFault(reply));
    },
    *free(begin) {
      const offset = id<Offset>(BACKLOG);
      begin('fetch');
      const add = [{ ...topicPartition, offset: id<Offset>(0), bytesMax: MIB }];
      yield* until(
        { call: 'fetch', session: 0, add, drop: [], bytesMin: 1, bytesMax: MIB, waitMs: 500 },
        (reply) => reply.parts.length > 0 && hasNoFault(reply),
      );
      begin('commit');
      yield* until(
        { call: 'commit', group: 'freeing', member: '', epoch: -1, offsets: [{ ...topicPartition, offset }] },
        hasNoFault,
      );
      begin('alterTopic');
      yield* cluster.call(client, {
        call: 'alterTopic',
        name: topic.name,
        settings: { retentionMs: 60_000 },
        final: true,
      });
      begin('deleteTopic');
      yield* cluster.call(client, { call: 'deleteTopic', name: 'unwanted', final: true });
    },
  };
}
