/** A replica's copy of a compacted log is interrupted, and compaction meanwhile removes a transaction marker. */

import assert from 'node:assert/strict';
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { writeInt16 } from '../../../src/base/bytes.ts';
import { segmentPath } from '../../../src/core/log/format/paths.ts';
import { id, type NodeId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { type BatchProducer, stampProducer, TRANSACTIONAL_FLAG } from '../../../src/records/batch.ts';
import { outcomeOf, Scenario } from '../../support/replication/scenario.ts';

const COMPACTION_MS = 10_000;
const transaction = 'transfer';

/** Commits one record, and runs `meanwhile` between the record and its marker. */
function commit(scenario: Scenario, key: string, meanwhile: () => void): BatchProducer {
  const ask = { transaction, openedAt: scenario.cluster.world.clock.now() };
  const opened = scenario.transact({ call: 'open', ...ask, timeoutMs: 60_000, before: { producer: -1, epoch: -1 } });
  const batch = scenario.batch([key]);
  assert(opened.call === 'open' && batch.type === 'append');
  const producer: BatchProducer = { producerId: id(opened.producer), producerEpoch: id(opened.epoch), baseSequence: 0 };
  writeInt16(batch.bytes, 21, TRANSACTIONAL_FLAG);
  stampProducer(batch.bytes, producer, crc32c);
  assert.equal(outcomeOf(scenario.ask(1, { ...batch, transaction: { id: transaction, joins: true } })), 'appended');
  meanwhile();
  scenario.transact({ ...opened, ...ask, call: 'end', commit: true, protocol: 1 });
  return producer;
}

function fill(scenario: Scenario, name: string, count: number): void {
  for (let index = 0; index < count; index++) scenario.append([`${name} ${index}`], { size: 600_000 });
}

for (const leader of [1, 2]) {
  test(`a copy that resumes from ${leader === 1 ? 'the same' : 'a new'} leader leaves no transaction open`, (t) => {
    const compaction = { cleanup: 'compact', dirtyRatioMin: 0, tombstoneRetentionMs: 1_000 } as const;
    const scenario = new Scenario({ ...compaction, segmentMs: 1_000, segmentBytes: MIB });
    // Node 2 compacts only at the end, and then purges exactly as far as node 1 had at first.
    const noCompaction = scenario.disk(2).faults.add({
      operations: ['write'],
      effect: { kind: 'error', code: 'EIO' },
      path: (path) => /-1\.log/.test(path),
    });
    scenario.node(3).crash('process');
    scenario.wait(1_000);
    const producer = commit(scenario, 'account', () => fill(scenario, 'during', 8));
    scenario.append(['a marker at the end of a segment would stay']);
    fill(scenario, 'after', 2);
    scenario.append(['deleted'], { size: null });
    fill(scenario, 'last', 2);
    scenario.wait(COMPACTION_MS);

    const isolateAtFirstSegment = scenario.disk(3).faults.add({
      operations: ['write'],
      effect: { kind: 'flip' },
      path: (path) => {
        if (path === segmentPath(scenario.partition, id(0))) scenario.isolate(3);
        return false;
      },
    });
    scenario.cluster.start(scenario.node(3));
    scenario.wait(5_000);
    isolateAtFirstSegment.remove();
    const copied = scenario.ask(3, { type: 'describe' });
    t.true(copied.type === 'described' && copied.appended > 0 && copied.appended < 9, 'stopped before the marker');

    // The marker can go once its record is superseded and it is no longer its producer's latest batch.
    scenario.append(['account'], { producer: { ...producer, baseSequence: 1 } });
    scenario.wait(3_000);
    noCompaction.remove();
    scenario.wait(COMPACTION_MS);
    // After a crash of node 1, either of the others could become the leader while their link comes up.
    const command = { kind: 'transfer', partition: scenario.partition, to: id<NodeId>(2) } as const;
    if (leader === 2) scenario.catalog({ type: 'cluster', command });
    scenario.cluster.network.heal();
    scenario.wait(3_000);
    t.is(scenario.leader, leader);
    const end = scenario.append(['end']) + 1;
    scenario.wait(100);
    t.like(scenario.ask(3, { type: 'read', offset: id(0), bytesMax: 1, follower: true }), { end, stable: end });
    t.deepEqual(scenario.keys(3), scenario.keys(leader));
  });
}
