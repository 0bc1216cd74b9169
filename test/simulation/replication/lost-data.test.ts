/** Disks that went back in time: the loss is detected and repaired, or else the committed records are kept. */
import assert from 'node:assert/strict';
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { writeInt16 } from '../../../src/base/bytes.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { ENTRY_BYTES } from '../../../src/core/log/format/entry.ts';
import { decodeSetAsideHeader } from '../../../src/core/log/format/set-aside.ts';
import { id } from '../../../src/model/ids.ts';
import { BLOCK_BYTES } from '../../../src/model/limits.ts';
import { batchesIn, readBaseOffset, stampProducer, TRANSACTIONAL_FLAG } from '../../../src/records/batch.ts';
import { startFault } from '../../../src/testing/simulation/faults.ts';
import { outcomeOf, Scenario } from '../../support/replication/scenario.ts';

const LATE = ['late-1', 'late-2', 'late-3'];

const pathsOf = (scenario: Scenario, node: number, pattern: RegExp): string[] =>
  [...scenario.disk(node).backUp().keys()].filter((path) => pattern.test(path));

/** The file and position of the last copy of a text among these files. */
function find(scenario: Scenario, node: number, pattern: RegExp, text: string): [path: string, position: number] {
  const places = pathsOf(scenario, node, pattern).map((path): [string, number] => [
    path,
    Buffer.from(scenario.disk(node).peek(path)).lastIndexOf(text),
  ]);
  const place = places.findLast(([, position]) => position >= 0);
  if (place === undefined) throw new Error(`node ${node} has no ${text} in ${pattern}`);
  return place;
}

/** Only nodes 1 and 2 acknowledge the late records. */
function writeWithoutNode3(scenario: Scenario): void {
  scenario.node(3).crash('process');
  scenario.wait(500);
  for (const key of LATE) scenario.append([key]);
  scenario.wait(50);
}

function kill(scenario: Scenario, ...nodes: number[]): void {
  for (const node of nodes) scenario.node(node).crash('process');
}

function startWithoutNode1(scenario: Scenario): void {
  for (const node of [2, 3]) scenario.cluster.start(scenario.node(node));
  scenario.wait(3_000);
}

/** Each prepares while all is well, and returns the damage to node 2. */
const DAMAGE: Record<string, (scenario: Scenario) => () => void> = {
  "loses a partition's folder": (scenario) => () => {
    scenario.stop(2);
    scenario.disk(2).restore(new Map(), `partitions/${scenario.partition}`);
  },
  'loses the end of its journal': (scenario) => () => {
    kill(scenario, 2);
    scenario.disk(2).cut(...find(scenario, 2, /^journal/, 'late-2'));
  },
  'has a flipped bit in its last journal write': (scenario) => () => {
    kill(scenario, 2);
    scenario.disk(2).flip(...find(scenario, 2, /^journal/, 'late-3'), 0);
  },
  'has an old copy of its partitions': (scenario) => {
    scenario.stop(2);
    const backup = scenario.disk(2).backUp();
    scenario.heal();
    return () => {
      scenario.stop(2);
      scenario.disk(2).restore(backup, 'partitions');
    };
  },
  "loses a partition's folder and its marks": (scenario) => () => {
    scenario.stop(2);
    for (const path of ['marks', `partitions/${scenario.partition}`]) scenario.disk(2).restore(new Map(), path);
  },
  "loses a partition's folder and has garbage for marks": (scenario) => () => {
    scenario.stop(2);
    scenario.disk(2).restore(new Map(), `partitions/${scenario.partition}`);
    for (let at = 0; at < scenario.disk(2).peek('marks').length; at += 4) scenario.disk(2).flip('marks', at, 3);
  },
  'has an old copy of everything but its metadata log': (scenario) => {
    scenario.stop(2);
    const backup = scenario.disk(2).backUp();
    scenario.heal();
    return () => {
      scenario.stop(2);
      for (const path of ['marks', 'partitions', 'journal']) scenario.disk(2).restore(backup, path);
    };
  },
  "has another partition's files": (scenario) => {
    const { partition } = scenario;
    const [other] = scenario.createTopic('other', [[1, 2, 3]]);
    scenario.partition = other as never;
    for (let count = 0; count < 10; count++) scenario.append(['other']);
    scenario.partition = partition;
    return () => {
      scenario.stop(2);
      const files = [...scenario.disk(2).backUp()].map(
        ([path, file]) => [path.replace(`/${other}/`, `/${partition}/`), file, path] as const,
      );
      const swapped = new Map(files.flatMap(([to, file, from]) => (to === from ? [] : [[to, file] as const])));
      scenario.disk(2).restore(swapped, `partitions/${partition}`);
    };
  },
  'is restored from a backup': (scenario) => {
    scenario.stop(2);
    const restore = scenario.node(2).backUp();
    scenario.heal();
    return () => {
      kill(scenario, 2);
      restore();
    };
  },
};

for (const [what, prepare] of Object.entries(DAMAGE))
  test(`a replica that ${what} forms no quorum, and the partition waits for the intact one`, (t) => {
    const scenario = new Scenario();
    scenario.append(['early']);
    const damage = prepare(scenario);
    writeWithoutNode3(scenario);
    kill(scenario, 1);
    damage();
    startWithoutNode1(scenario);
    for (const node of [2, 3]) t.is(scenario.ask(node, scenario.batch(['new'])).type, 'refused');
    t.true(scenario.logged(/n2 error .*has lost/));
    scenario.heal();
    for (const node of [1, 2, 3]) t.deepEqual(scenario.keys(node), ['early', ...LATE]);
  });

const LOG_DAMAGE: Record<string, (scenario: Scenario) => () => void> = {
  'is cut short': (scenario) => {
    const { length } = scenario.disk(2).peek('metadata.log');
    return () => scenario.disk(2).cut('metadata.log', length);
  },
  'has a flipped bit in its first record': (scenario) => () => scenario.disk(2).flip('metadata.log', 20, 0),
  'is missing': (scenario) => () => scenario.disk(2).restore(new Map(), 'metadata.log'),
  'went back together with the marks': (scenario) => {
    const backup = scenario.disk(2).backUp();
    return () => {
      for (const path of ['metadata.log', 'marks']) scenario.disk(2).restore(backup, path);
    };
  },
};

for (const [what, prepare] of Object.entries(LOG_DAMAGE))
  test(`a node whose metadata log ${what} does not vote, fetches the log and keeps its partitions`, (t) => {
    const scenario = new Scenario();
    kill(scenario, 3);
    scenario.wait(1_500);
    const damage = prepare(scenario);
    [scenario.partition = id(0)] = scenario.createTopic('orders', [[1, 2, 3]]);
    scenario.append(['order']);
    scenario.stop(2);
    kill(scenario, 1);
    damage();
    startWithoutNode1(scenario);
    t.deepEqual(
      [2, 3].map((node) => scenario.node(node).gauge('cluster_ready')),
      [0, 0],
    );
    scenario.heal();
    t.deepEqual(scenario.keys(2), ['order']);
    t.false(scenario.logged(/copying it again/));
    // The node is a voter again, and keeps its new identity.
    kill(scenario, 1, 2);
    startWithoutNode1(scenario);
    scenario.append(['next']);
    t.deepEqual(scenario.keys(3), ['order', 'next']);
  });

test('after a power cut of all nodes during writes, the cluster returns by itself and reports no loss', (t) => {
  for (let seed = 1; seed <= 3; seed++) {
    const scenario = new Scenario({}, seed);
    const acknowledged: string[] = [];
    for (let round = 0; round < 3; round++) {
      scenario.append([`stored-${round}`]);
      acknowledged.push(`stored-${round}`);
      for (const size of [10, 70_000, 10]) scenario.send(scenario.leader, scenario.batch(['torn'], { size }));
      scenario.cluster.world.clock.advance(0.6 + 0.4 * round);
      for (const node of scenario.cluster.nodes) node.crash('power');
      scenario.heal();
    }
    t.deepEqual(
      scenario.keys(scenario.leader).filter((key) => key !== 'torn'),
      acknowledged,
    );
    t.false(scenario.logged(/has lost/));
  }
});

test('committed records that an undetectable restore has lost are set aside, and the node reports them', (t) => {
  const scenario = new Scenario();
  scenario.append(['early']);
  kill(scenario, 3);
  scenario.wait(1_500);
  // A snapshot of a running node looks like a power cut.
  const restore = scenario.node(2).backUp();
  const offsets = LATE.map((key) => scenario.append([key]));
  scenario.wait(50);
  kill(scenario, 1, 2);
  restore();
  startWithoutNode1(scenario);
  scenario.append(['new']);
  scenario.heal();
  t.deepEqual(scenario.keys(1), ['early', 'new']);

  const [path = '', ...others] = pathsOf(scenario, 1, /^set-aside/);
  t.deepEqual(others, []);
  const file = scenario.disk(1).peek(path);
  const decoded = decodeSetAsideHeader(file, crc32c);
  if (typeof decoded === 'string') throw new Error(decoded);
  t.like(decoded.header, { topic: 'subject', partition: 0, from: offsets[0] });
  t.deepEqual(
    [...batchesIn(file.subarray(decoded.batchesAt))].map((batch) => readBaseOffset(batch)),
    offsets as never,
  );
  scenario.until(() => scenario.cluster.state.nodes.get(id(1))?.setAside === 1);
});

test('a node whose committed metadata the others have lost exits, and its folder is unchanged', (t) => {
  const scenario = new Scenario();
  kill(scenario, 3);
  scenario.wait(1_500);
  const restore = scenario.node(2).backUp();
  [scenario.partition = id(0)] = scenario.createTopic('orders', [[1, 2, 3]]);
  scenario.append(['order']);
  scenario.stop(1);
  kill(scenario, 2);
  restore();
  startWithoutNode1(scenario);
  t.deepEqual(scenario.createTopic('payroll', [[2, 3, 1]]), [scenario.partition]);
  scenario.append(['salary']);

  scenario.cluster.start(scenario.node(1));
  scenario.cluster.runUntil(() => false, 10_000, 'the exit');
  t.regex(scenario.cluster.violations.splice(0).join(), /n1 has exited: this node has committed metadata/);
  t.notThrows(() => find(scenario, 1, /^partitions/, 'order'));
  t.deepEqual(scenario.keys(scenario.leader), ['salary']);
});

test('a missing segment is repaired, and reads are retried meanwhile instead of skipping it', (t) => {
  const scenario = new Scenario({ segmentMs: 1_000 });
  for (const key of LATE) {
    scenario.append([key]);
    scenario.wait(1_100);
  }
  scenario.stop(1);
  scenario.disk(1).restore(new Map(), find(scenario, 1, /^partitions.*log$/, 'late-1')[0]);
  scenario.heal();
  t.is(outcomeOf(scenario.ask(1, { type: 'read', offset: id(0), bytesMax: 1_000, follower: true })), 'UNAVAILABLE');
  scenario.until(() => scenario.logged(/repaired a segment/));
  t.deepEqual(scenario.keys(1), LATE);
});

test('corrupt index entries are repaired even if an epoch began among them', (t) => {
  const scenario = new Scenario();
  const flush = () => {
    scenario.wait(100);
    const undo = startFault(scenario.cluster, 'forced flushes', scenario.node(1));
    scenario.wait(1_000);
    undo?.();
  };
  scenario.append(['early']);
  flush();
  scenario.catalog({
    type: 'cluster',
    command: { kind: 'newEpoch', partition: scenario.partition, epoch: scenario.placement.epoch },
  });
  for (const key of LATE) scenario.append([key]);
  flush();
  kill(scenario, 2);
  scenario.disk(2).restore(new Map(), 'journal');
  const [index = ''] = pathsOf(scenario, 2, new RegExp(`^partitions/${scenario.partition}/.*entries$`));
  scenario.disk(2).flip(index, ENTRY_BYTES + 10, 0);
  scenario.heal();
  scenario.keys(2);
  scenario.until(() => scenario.logged(/repaired a segment/));
  t.deepEqual(scenario.keys(2), ['early', ...LATE]);
});

for (const isRestartedAgain of [false, true])
  test(`a replica ${isRestartedAgain ? 'that restarts before its repair ' : ''}learns the producers of the corrupt batches that recovery skipped`, (t) => {
    const scenario = new Scenario();
    const from = (baseSequence: number) => ({
      producer: { producerId: id<never>(7), producerEpoch: id<never>(0), baseSequence },
    });
    scenario.append(['first'], from(0));
    // This one goes straight to its segment, so the journal has no copy.
    const offset = scenario.append(['large'], { ...from(1), size: 300_000 });
    scenario.append(['later']);
    scenario.wait(100);
    kill(scenario, 1);
    scenario.disk(1).flip(...find(scenario, 1, /^partitions.*log$/, 'large'), 0);
    if (isRestartedAgain) {
      scenario.isolate(1);
      scenario.cluster.start(scenario.node(1));
      scenario.wait(1_000);
      t.is(outcomeOf(scenario.ask(1, { type: 'describe' })), 'described');
      scenario.stop(1);
    }
    scenario.heal();
    scenario.catalog({ type: 'cluster', command: { kind: 'preferLeaders', partitions: null } });
    scenario.wait(2_000);
    t.is(scenario.leader, 1);
    t.is(scenario.append(['large'], { ...from(1), size: 300_000 }), offset, 'the retry is recognized');
    scenario.append(['next'], from(2));
    t.deepEqual(scenario.keys(1), ['first', 'large', 'later', 'next']);
  });

test('a replica that has lost an abort marker with its index entry learns the outcome from its repair', (t) => {
  const scenario = new Scenario();
  const ask = { transaction: 'transfer', openedAt: scenario.cluster.world.clock.now() };
  const opened = scenario.transact({ call: 'open', ...ask, timeoutMs: 60_000, before: { producer: -1, epoch: -1 } });
  assert(opened.call === 'open');
  const [first = 0] = ['aborted', 'committed'].map((key, baseSequence) => {
    const batch = scenario.batch([key]);
    assert(batch.type === 'append');
    writeInt16(batch.bytes, 21, TRANSACTIONAL_FLAG);
    stampProducer(
      batch.bytes,
      { producerId: id(opened.producer), producerEpoch: id(opened.epoch), baseSequence },
      crc32c,
    );
    const appended = scenario.ask(1, { ...batch, transaction: { id: ask.transaction, joins: true } });
    assert(appended.type === 'appended');
    scenario.transact({ ...opened, ...ask, call: 'end', commit: key === 'committed', protocol: 1 });
    scenario.wait(200);
    return appended.baseOffset;
  });
  scenario.stop(1);
  const [segment, position] = find(scenario, 1, /^partitions.*log$/, 'aborted');
  scenario.disk(1).flip(segment, position + 70, 0);
  scenario.disk(1).flip(segment.replace('.log', '.entries'), (first + 1) * ENTRY_BYTES + 9, 0);
  scenario.disk(1).cut(`partitions/${scenario.partition}/producers`, 0);
  scenario.heal();
  scenario.catalog({ type: 'cluster', command: { kind: 'preferLeaders', partitions: null } });
  scenario.wait(2_000);
  t.true(scenario.logged(/the outcome of their transaction is unknown/));
  t.like(scenario.ask(1, { type: 'read', offset: id(first), bytesMax: 1 }), { aborted: [[opened.producer, first]] });
  t.deepEqual(scenario.keys(1), ['aborted', 'committed']);
});

/** Commits the offset 5. Returns the group's state log, its leader, and a function that fetches the offset. */
function commitOffset(scenario: Scenario) {
  const { cluster } = scenario;
  const client = cluster.client('committer');
  const topic = scenario.catalog({ type: 'create', name: 'subject', settings: {}, onDemand: true });
  if (topic.type !== 'changed') throw new Error(topic.type);
  const place = { topic: topic.topic.id, partition: id<never>(0) };
  const offsets = [{ ...place, offset: id<never>(5) }];
  scenario.until(
    cluster.spawn(cluster.call(client, { call: 'commit', group: 'billing', member: '', epoch: -1, offsets })),
  );
  const log = id<never>(coordinatorOf('billing'));
  const node = cluster.state.groupOf(log)?.leader ?? 0;
  let committed: number | undefined;
  function* fetchOffset() {
    committed = (yield* cluster.call(client, { call: 'committed', group: 'billing', places: [place] })).parts[0]
      ?.offset;
  }
  const fetched = () => {
    scenario.until(cluster.spawn(fetchOffset()));
    return committed;
  };
  return { log, node, fetched };
}

test('a coordinator whose state log is damaged serves again after the repair', (t) => {
  const scenario = new Scenario();
  const { log, node, fetched } = commitOffset(scenario);
  scenario.stop(node);
  scenario.disk(node).flip(...find(scenario, node, /^partitions.*log$/, 'billing'), 0);
  scenario.heal();
  scenario.catalog({ type: 'cluster', command: { kind: 'preferLeaders', partitions: null } });
  t.is(scenario.cluster.state.groupOf(log)?.leader, node as never);
  t.is(fetched(), 5);
  t.true(scenario.logged(/repaired a segment/));
});

test('a coordinator whose replay has failed tries again in the same epoch, until an intact copy appears', (t) => {
  const scenario = new Scenario();
  const { log, fetched } = commitOffset(scenario);
  scenario.wait(1_000);
  const flips = [1, 2, 3].map((node) => {
    scenario.stop(node);
    const place = find(scenario, node, /^partitions.*log$/, 'billing');
    return () => scenario.disk(node).flip(...place, 0);
  });
  for (const flip of flips) flip();
  scenario.heal();
  scenario.catalog({ type: 'cluster', command: { kind: 'preferLeaders', partitions: null } });
  scenario.wait(1_000);
  const { cluster } = scenario;
  cluster.spawn(cluster.pipeline(cluster.client('early'), [{ call: 'committed', group: 'billing', places: [] }]));
  scenario.until(() => scenario.logged(/"log":"partition.*DATA_DAMAGED/));
  const before = scenario.cluster.state.placementOf(log);
  const follower = before?.group.leader === 1 ? 2 : 1;
  flips[follower - 1]?.();
  scenario.node(follower).crash('process');
  scenario.heal();
  t.is(fetched(), 5);
  t.is(scenario.cluster.state.placementOf(log)?.epoch, before?.epoch);
});

test("a first node whose metadata log is cut back to when it was the only voter takes the others' log", (t) => {
  const scenario = new Scenario();
  scenario.append(['kept']);
  kill(scenario, 1);
  scenario.disk(1).cut('metadata.log', 2 * BLOCK_BYTES);
  scenario.heal();
  t.true(scenario.logged(/n1 error this node has lost data/));
  t.deepEqual(scenario.keys(1), ['kept']);
});
