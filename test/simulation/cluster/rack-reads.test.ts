/** Native fetches that name a rack, at node 2 of a simulated cluster whose leader is node 1. */
import test from 'ava';
import { id, type TopicId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { batchesIn, readBaseOffset } from '../../../src/records/batch.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { Scenario } from '../../support/replication/scenario.ts';

const inRacks = (): Scenario => new Scenario({}, 1, { racks: ['a', 'b', 'c'] });

/** Fetches in one session. The result grows by the offset of each batch and the code of each fault. */
function follow(scenario: Scenario, rack: string, offset = 0): (number | string)[] {
  const { cluster } = scenario;
  const client = cluster.client(`reader-${rack}`, scenario.node(2));
  const topic = scenario.node(2).metadata?.topic('subject')?.id as TopicId;
  const seen: (number | string)[] = [];
  function* read(): Task {
    let add: RequestOf<'fetch'>['add'] = [{ topic, partition: id(0), offset: id(offset), bytesMax: MIB }];
    for (let session = 0; ; add = []) {
      const limits = { bytesMin: 1, bytesMax: MIB, waitMs: 500 };
      const reply = yield* cluster.call(client, { call: 'fetch', session, rack, add, drop: [], ...limits });
      session = reply.session;
      for (const { fault, bytes } of reply.parts)
        seen.push(...(fault ? [fault.code] : [...batchesIn(bytes)].map((batch) => readBaseOffset(batch))));
    }
  }
  cluster.spawn(read());
  return seen;
}

test('a follower serves only its own rack without the leader, and only committed records', (t) => {
  const scenario = inRacks();
  scenario.append(['committed']);
  scenario.wait(200);
  for (const follower of ['n2', 'n3']) scenario.cluster.network.cut(follower, 'n1');
  scenario.append(['uncommitted'], { acks: 'leader' });
  const seen = ['b', 'c'].map((rack) => follow(scenario, rack));
  scenario.wait(400);
  t.deepEqual(seen, [[0], []]);
});

test('a position beyond the end is out of range, as at the leader', (t) => {
  const scenario = inRacks();
  const seen = follow(scenario, 'b', 5);
  scenario.until(() => seen.length > 0);
  t.deepEqual(seen, ['OFFSET_OUT_OF_RANGE']);
});

test('a session goes on while its replica is removed, returns, takes the lead and gives it up', (t) => {
  const scenario = inRacks();
  const seen = follow(scenario, 'b');
  const appended = [
    [1, 2, 3],
    [1, 3],
    [1, 2, 3],
    [2, 1, 3],
    [3, 1, 2],
  ].flatMap((replicas) => {
    scenario.move(...replicas);
    return [scenario.append(['a']), scenario.append(['b'])];
  });
  scenario.wait(1_000);
  t.deepEqual(seen, appended);
});

test('a waiting fetch turns to the leader once its follower has fallen out of sync', (t) => {
  const scenario = inRacks();
  const seen = follow(scenario, 'b');
  scenario.wait(200);
  // Only this replica is stuck, so its node keeps serving.
  scenario.cell(2)?.visit((_address, actor) => Object.assign(actor, { receive: () => undefined }));
  scenario.append(['late']);
  scenario.wait(200);
  t.deepEqual(seen, []);
  scenario.until(() => seen.length > 0);
  t.deepEqual(seen, [0]);
});
