/** Replicated partitions in a simulated cluster: client guarantees, truncation, catch-up, repair and moves. */
import test from 'ava';
import { partitionAddress } from '../../../actors/partition/contract.ts';
import type { Address, Message } from '../../../runtime/actor.ts';
import { onNode } from '../../../runtime/address.ts';
import { checkpointPath, segmentIndexPath, segmentPath } from '../../../src/core/log/format/paths.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import { GIB, MIB } from '../../../src/model/limits.ts';
import type { BatchProducer } from '../../../src/records/batch.ts';
import { outcomeOf, Scenario } from '../../support/replication/scenario.ts';

const NODES = [1, 2, 3];
/** Large enough to bypass the journal. */
const LARGE = 300_000;
const sequence = (baseSequence: number): { producer: BatchProducer } => ({
  producer: { producerId: id(7), producerEpoch: id(0), baseSequence },
});

function failOver(scenario: Scenario): void {
  const { leader } = scenario;
  scenario.node(leader).crash('power');
  scenario.until(() => scenario.leader !== leader);
  scenario.wait(200);
}

test('a new leader recognizes retries, fences old coordinators and epochs, and knows where each epoch ended', (t) => {
  const scenario = new Scenario();
  const { epoch: first } = scenario.placement;
  const marker = { type: 'mark', producer: 8, epoch: 0, commit: true } as const;
  scenario.append(['a', 'b'], sequence(0));
  t.is(outcomeOf(scenario.ask(1, { ...marker, coordinatorEpoch: 5 })), 'appended');
  t.like(scenario.ask(2, scenario.batch(['x'])), { fault: { code: 'NOT_LEADER', leader: 1 } });
  t.like(scenario.ask(2, { type: 'read', offset: id(99), bytesMax: 1, follower: true }), { type: 'records', next: 99 });
  failOver(scenario);
  const {
    leader,
    placement: { epoch },
  } = scenario;
  t.is(scenario.append(['a', 'b'], sequence(0)), 0);
  t.is(outcomeOf(scenario.ask(leader, scenario.batch(['x'], sequence(9)))), 'OUT_OF_ORDER_SEQUENCE');
  t.is(outcomeOf(scenario.ask(leader, { type: 'confirm', leaderEpoch: first })), 'FENCED_LEADER_EPOCH');
  t.is(outcomeOf(scenario.ask(leader, { type: 'confirm', leaderEpoch: epoch + 1 })), 'UNKNOWN_LEADER_EPOCH');
  t.like(scenario.ask(leader, { type: 'confirm', barrier: true }), { offset: 4, epoch });
  for (const node of NODES) scenario.stop(node);
  scenario.heal();
  t.like(scenario.ask(scenario.leader, { type: 'epochEnd', epoch: epoch - 1 }), { offset: 3, epoch: first });
  t.is(outcomeOf(scenario.ask(scenario.leader, { ...marker, coordinatorEpoch: 4 })), 'COORDINATOR_FENCED');
});

test('an isolated leader names the missing nodes, confirms nothing, and refuses its watches once deposed', (t) => {
  const scenario = new Scenario();
  scenario.append(['a'], sequence(0));
  const watch = scenario.send(1, { type: 'watch', offset: id(1) });
  scenario.isolate(1);
  const pending = [
    scenario.send(1, scenario.batch(['lost'], { acks: 'leader' })),
    scenario.send(1, scenario.batch(['lost'])),
    scenario.send(1, scenario.batch(['x'], sequence(5))),
    scenario.send(1, { type: 'find', at: 'end' }),
    scenario.send(1, { type: 'read', offset: id(50), bytesMax: 1 }),
  ];
  t.deepEqual(
    pending.map((response) => outcomeOf(response())),
    [
      'appended',
      'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
      'NOT_ENOUGH_REPLICAS',
      'OFFSET_NOT_AVAILABLE',
      'OFFSET_NOT_AVAILABLE',
    ],
  );
  const message = 'the partition needs a majority of its replicas: node 2 is unreachable, node 3 is unreachable';
  t.like(scenario.ask(1, scenario.batch(['x'], { acks: 'leader' })), { fault: { message, retryable: true } });
  t.deepEqual(scenario.keys(1), ['a']);
  scenario.until(() => scenario.leader !== 1);
  scenario.heal();
  t.is(outcomeOf(watch()), 'NOT_LEADER');
  for (const node of NODES) t.deepEqual(scenario.keys(node), ['a']);
});

test('minInsyncReplicas rejects only synchronous writes, and describe shows how far each replica is', (t) => {
  const scenario = new Scenario({ minInsyncReplicas: 3 });
  scenario.append(['a']);
  scenario.isolate(3);
  t.is(outcomeOf(scenario.ask(1, scenario.batch(['b']))), 'NOT_ENOUGH_REPLICAS_AFTER_APPEND');
  t.is(outcomeOf(scenario.ask(1, scenario.batch(['x']))), 'NOT_ENOUGH_REPLICAS');
  scenario.append(['c'], { acks: 'leader' });
  t.like(scenario.ask(1, { type: 'describe' }), {
    replicas: [{ stored: 3 }, { stored: 3, inSync: true }, { stored: 1, inSync: false }],
  });
});

test('a partition without a quorum does not block the journal, and keeps its uncommitted batches', (t) => {
  const scenario = new Scenario();
  const subject = scenario.partition;
  const [, neighbour] = scenario.createTopic('local', [[1], [1]]);
  scenario.append(['a']);
  scenario.isolate(1);
  for (const size of [10, LARGE]) scenario.append(['tail'], { acks: 'leader', size });
  for (const node of [2, 3]) scenario.node(node).crash('power');
  scenario.partition = neighbour as PartitionId;
  for (let bytes = 0; bytes < 20 * MIB; bytes += 60_000) scenario.append(['filler'], { size: 60_000 });
  scenario.partition = subject;
  scenario.node(1).crash('power');
  scenario.cluster.network.heal();
  for (const node of [1, 2]) scenario.cluster.start(scenario.node(node));
  scenario.until(() => scenario.keys(scenario.leader).length === 3);
  scenario.heal();
  t.deepEqual(scenario.keys(3), ['a', 'tail', 'tail']);
  t.true(scenario.disk(1).peek(checkpointPath(subject)).length < 1_000);
});

test('a truncation survives a power cut at any moment', (t) => {
  const scenario = new Scenario();
  const expected: string[] = [];
  const { clock } = scenario.cluster.world;
  for (let delayMs = 0; delayMs < 40; delayMs += 5) {
    const { leader } = scenario;
    scenario.append([`before ${delayMs}`]);
    scenario.isolate(leader);
    for (const size of [10, LARGE, 10]) scenario.append(['lost', 'lost'], { acks: 'leader', size });
    scenario.until(() => scenario.leader !== leader);
    scenario.wait(200);
    scenario.append([`after ${delayMs}`], { size: LARGE });
    expected.push(`before ${delayMs}`, `after ${delayMs}`);
    let isWriting = false;
    const path = (name: string): boolean => {
      if (name.startsWith(checkpointPath(scenario.partition)) && !isWriting) {
        isWriting = true;
        clock.after(delayMs / 4, () => scenario.node(leader).crash('power'));
      }
      return false;
    };
    scenario.disk(leader).faults.add({ operations: ['write'], effect: { kind: 'flip' }, path });
    scenario.cluster.network.heal();
    scenario.until(() => !scenario.node(leader).up);
    scenario.heal();
    t.deepEqual(scenario.keys(leader), expected);
  }
  t.false(scenario.logged(/damaged/));
});

for (const engine of ['disk', 'memory'] as const) {
  test(`${engine}: a replica behind the log start is reset, with the producer state of the deleted records`, (t) => {
    const scenario = new Scenario(engine === 'memory' ? { engine } : {});
    scenario.append(['a']);
    scenario.isolate(3);
    scenario.append(['b'], sequence(0));
    scenario.append(['c', 'd']);
    t.like(scenario.ask(1, { type: 'trim', offset: id(3) }), { type: 'trimmed', begin: 3 });
    scenario.wait(2_000);
    scenario.heal();
    t.true(scenario.logged(/n3 .*copying it again/));
    scenario.node(3).crash('power');
    scenario.heal();
    scenario.move(3);
    t.is(scenario.append(['b'], sequence(0)), 1);
    t.deepEqual(scenario.keys(3), ['d']);
  });
}

test('a replica that has missed a purged tombstone does not bring the record back', (t) => {
  const scenario = new Scenario({
    cleanup: 'compact',
    dirtyRatioMin: 0,
    segmentMs: 1_000,
    tombstoneRetentionMs: 1_000,
  });
  for (const key of ['deleted', 'kept']) scenario.append([key]);
  scenario.node(3).crash('process');
  scenario.append(['deleted'], { size: null });
  for (const key of ['new', 'new', 'new']) scenario.append([key]);
  scenario.until(() => scenario.keys(1).length === 2);
  scenario.heal();
  t.deepEqual(scenario.keys(3), ['kept', 'new']);
  scenario.node(3).crash('power');
  scenario.heal();
  t.deepEqual(scenario.keys(3), ['kept', 'new']);
});

test('replicas with different corrupt batches and index entries repair each other', (t) => {
  const scenario = new Scenario();
  const keys = ['a', 'b', 'c', 'd'];
  for (const key of keys) scenario.append([key], { size: 1_000 });
  scenario.wait(100);
  for (const node of NODES) scenario.stop(node);
  scenario.disk(1).flip(segmentPath(scenario.partition, id(0)), 500, 0);
  scenario.disk(2).flip(segmentPath(scenario.partition, id(0)), 1_500, 0);
  scenario.disk(3).flip(segmentIndexPath(scenario.partition, id(0)), 2 * 64 + 10, 0);
  scenario.heal();
  for (const node of NODES) scenario.until(() => scenario.keys(node).join() === keys.join());
  scenario.append(['e']);
  for (const node of NODES) scenario.node(node).crash('power');
  scenario.heal();
  for (const node of NODES) {
    t.true(scenario.logged(new RegExp(`n${node} .*repaired a segment`)));
    t.deepEqual(scenario.keys(node), [...keys, 'e']);
  }
});

test('a replica is deleted when it moves away, copied when it returns, and rebuilt if its checkpoint is corrupt', (t) => {
  const scenario = new Scenario();
  scenario.append(['a']);
  scenario.stop(3);
  scenario.heal();
  scenario.append(['a']);
  scenario.move(1, 2);
  scenario.node(3).crash('power');
  scenario.heal();
  t.is(scenario.log.filter((line) => line.includes('deleting a replica')).length, 1, 'the journal brings nothing back');
  t.deepEqual(scenario.files(3), ['checkpoint', 'manifest', 'producers']);
  scenario.append(['b']);
  scenario.move(1, 2, 3);
  t.deepEqual(scenario.keys(3), ['a', 'a', 'b']);
  scenario.node(3).crash('power');
  scenario.disk(3).flip(checkpointPath(scenario.partition), 20, 0);
  scenario.cluster.start(scenario.node(3));
  // So small a replica is rebuilt between two checks of `until()`.
  const isRebuilding = (): boolean => scenario.placement.group.rebuilding.includes(id(3));
  for (let ms = 0; ms < 60_000 && !isRebuilding(); ms++) scenario.cluster.world.clock.advance(1);
  t.true(isRebuilding());
  scenario.heal();
  t.deepEqual(scenario.keys(3), ['a', 'a', 'b']);
});

test('a change from interval to fsync makes the earlier records durable too', (t) => {
  const scenario = new Scenario({ durability: 'interval', flushIntervalMs: 5_000 });
  scenario.append(['a'], { size: LARGE });
  scenario.catalog({ type: 'alter', name: 'subject', settings: { durability: 'fsync' } });
  scenario.until(() => scenario.placement.group.storage === 'fsync');
  for (const node of NODES) scenario.node(node).crash('power');
  scenario.heal();
  t.deepEqual(scenario.keys(scenario.leader), ['a']);
});

test('another replica is elected when the partition actor keeps crashing or its disk keeps failing', (t) => {
  const scenario = new Scenario();
  scenario.append(['a']);
  for (let crashes = 0; crashes < 5; crashes++) {
    t.is(scenario.leader, 1);
    scenario.cell(1)?.crashed(new Error('injected crash'), 'injected');
    scenario.wait(500);
  }
  t.is(scenario.leader, 2);
  scenario.disk(2).faults.add({
    operations: ['write'],
    effect: { kind: 'error', code: 'EIO' },
    path: (path) => path.startsWith('journal'),
  });
  t.is(outcomeOf(scenario.ask(2, scenario.batch(['b'], sequence(0)))), 'NOT_ENOUGH_REPLICAS_AFTER_APPEND');
  t.is(outcomeOf(scenario.ask(2, scenario.batch(['x']))), 'STORAGE_FAILED');
  scenario.until(() => scenario.leader !== 2);
  scenario.wait(200);
  scenario.append(['b'], sequence(0));
  t.deepEqual(scenario.keys(scenario.leader), ['a', 'b']);
});

test('nearly full disks refuse writes, but a failover, reads and deletions still work', (t) => {
  const scenario = new Scenario();
  scenario.append(['a', 'b']);
  for (const node of NODES) scenario.disk(node).resize(scenario.disk(node).usedBytes + 32 * MIB);
  scenario.wait(2_500);
  t.is(outcomeOf(scenario.ask(scenario.leader, scenario.batch(['x']))), 'DISK_FULL');
  failOver(scenario);
  t.is(outcomeOf(scenario.ask(scenario.leader, { type: 'confirm', barrier: true })), 'found');
  t.is(outcomeOf(scenario.ask(scenario.leader, { type: 'trim', offset: id(1) })), 'trimmed');
  for (const node of NODES) scenario.disk(node).resize(100 * GIB);
  scenario.wait(2_500);
  scenario.append(['c']);
  t.deepEqual(scenario.keys(scenario.leader), ['b', 'c']);
});

test('a full follower gets no batches that commit without it, but deletes what its leader deletes', (t) => {
  const scenario = new Scenario();
  const full = NODES.find((node) => node !== scenario.leader) as number;
  scenario.append(['a', 'b']);
  scenario.disk(full).resize(scenario.disk(full).usedBytes + 32 * MIB);
  scenario.wait(4_000);
  scenario.append(['c']);
  scenario.wait(3_000);
  t.is(outcomeOf(scenario.ask(scenario.leader, { type: 'trim', offset: id(1) })), 'trimmed');
  scenario.wait(3_000);
  t.like(scenario.ask(full, { type: 'describe' }), { begin: 1, end: 2 });
  scenario.disk(full).resize(100 * GIB);
  scenario.wait(6_000);
  t.deepEqual(scenario.keys(full), ['b', 'c']);
});

test('a leader with room refuses writes that its full followers could not store', (t) => {
  const scenario = new Scenario();
  scenario.append(['a']);
  for (const node of NODES.filter((one) => one !== scenario.leader))
    scenario.disk(node).resize(scenario.disk(node).usedBytes + 32 * MIB);
  scenario.wait(4_000);
  t.is(outcomeOf(scenario.ask(scenario.leader, scenario.batch(['x']))), 'DISK_FULL');
});

test('a rebuild covers unused partitions and closes them again, and an idle one keeps only its retention timer', (t) => {
  const scenario = new Scenario();
  const unused = scenario.createTopic('unused', new Array(40).fill(NODES));
  const open = (): number =>
    NODES.flatMap((node) => unused.filter((partition) => scenario.cell(node, partition))).length;
  scenario.append(['a']);
  t.is(open(), 0);
  scenario.node(3).wipe();
  scenario.heal();
  t.is(open(), 120);
  t.deepEqual(scenario.keys(3), ['a']);
  scenario.wait(25_000);
  t.is(open(), 0);
  for (const node of NODES) t.like(scenario.cell(node)?.inspect().held, { timers: 1 });
  t.false(scenario.logged(/dead letter/));
});

test("only a follower's report of the leader's own epoch replaces the round that confirms an end offset", (t) => {
  const scenario = new Scenario();
  const { network, world } = scenario.cluster;
  const { epoch } = scenario.placement;
  scenario.append(['a']);
  network.delayMs = 50;
  const roundTrips = (node: number, replicaEpoch?: number): number => {
    const leader = onNode(id(node), partitionAddress(id(1), scenario.partition)) as Address;
    const startedAt = world.clock.monotonic();
    const responses: Message[] = [];
    scenario.node(node).ask(leader, { type: 'find', at: 'end', replicaEpoch } as Message, (one) => responses.push(one));
    scenario.until(() => responses.length > 0);
    t.like(responses[0], { type: 'found', offset: 1 });
    return Math.round((world.clock.monotonic() - startedAt) / 100);
  };
  t.deepEqual(
    [epoch, epoch + 1, epoch - 1, undefined].map((reported) => roundTrips(2, reported)),
    [1, 2, 2, 2],
  );
  t.is(roundTrips(1, epoch), 1);
});

test('a replica whose volume was mounted again does not outvote the only node that has the records', (t) => {
  for (let seed = 1; seed <= 3; seed++) {
    const scenario = new Scenario({ durability: 'interval', flushIntervalMs: 10_000 }, seed);
    scenario.node(3).crash('process');
    scenario.wait(4_000);
    scenario.append(['a']);
    scenario.node(1).crash('remount');
    scenario.node(2).crash('process');
    for (const node of [1, 3]) scenario.cluster.start(scenario.node(node));
    scenario.wait(8_000);
    scenario.heal();
    t.deepEqual(scenario.keys(scenario.leader), ['a'], `seed ${seed}`);
  }
});
