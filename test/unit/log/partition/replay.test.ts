/** Replay of journal entries into a partition's log. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { DIRECT_FLAG, type Entry } from '../../../../src/core/log/format/entry.ts';
import { PartitionLog, TAIL_BLOCK_NEEDED } from '../../../../src/core/log/partition/partition-log.ts';
import { Replay } from '../../../../src/core/log/partition/replay.ts';
import { fromRecord } from '../../../../src/core/log/partition/segment.ts';
import { type Epoch, id, type Offset, type PartitionId } from '../../../../src/model/ids.ts';
import { TOPIC_DEFAULTS } from '../../../../src/model/topics/topic.ts';
import { batchOf } from '../../../support/batches.ts';

const P = 64;
const allocate = (length: number) => {
  const bytes = new Uint8Array(length);
  const hold = () => ({ bytes, retain: hold, release: () => {} });
  return hold();
};

interface Lying {
  readonly base: number;
  readonly segment?: number;
  readonly position: number;
  readonly length: number;
  readonly flags?: number;
}
/** Builds the entry of a one-record batch. */
function entryOf({ base, segment = 0, position, length, flags = 0 }: Lying): Entry {
  const offsets = { base: id<Offset>(base), next: id<Offset>(base + 1), segment: id<Offset>(segment) };
  const rest = { partition: id<PartitionId>(P), epoch: id<Epoch>(0), maxTimestamp: 1, crc: 0, durable: id<Offset>(0) };
  return { ...offsets, ...rest, position, length, flags };
}

test('the tail block is read from disk after a direct batch that was journaled twice', (t) => {
  const log = new PartitionLog(id(P), TOPIC_DEFAULTS, { crc32c, allocate });
  const body = batchOf([{ timestamp: 1, key: null, value: 'small', headers: [] }]);
  const large = entryOf({ base: 0, position: 0, length: 66_636, flags: DIRECT_FLAG });
  const replay = new Replay(log);
  // The partition crashed before acknowledging the batch, and the producer resent it.
  for (let life = 0; life < 2; life++) {
    t.true(replay.wants(large, '0-1'));
    replay.readDirect(large, true, id<Offset>(1), 1);
  }
  const small = entryOf({ base: 1, position: 66_636, length: body.length });
  t.true(replay.wants(small, '0-1'));
  t.is(replay.take({ entry: small, body, damaged: false }, 1), TAIL_BLOCK_NEEDED);
  log.setTailBlock(new Uint8Array(66_636 % 4_096).fill(7));
  t.is(replay.take({ entry: small, body, damaged: false }, 1), 'taken');
  t.is(log.chunks.at(-1)?.memory.bytes[0], 7);
});

/** A log with one segment, which is sealed on disk and ends at `end`. */
function sealedAt(end: number): PartitionLog {
  const log = new PartitionLog(id(P), TOPIC_DEFAULTS, { crc32c, allocate });
  const record = { base: id<Offset>(0), end: id<Offset>(end), bytes: 186, entries: 1, maxTimestamp: 1, openedAt: 1 };
  log.segments = [fromRecord({ ...record, sealed: true, generation: 0, tombstonesUntil: -1 })];
  log.logEndOffset = record.end;
  return log;
}

test('a sealed segment stays sealed when the first batch of its successor is discarded', (t) => {
  const log = sealedAt(1);
  const body = batchOf([{ timestamp: 1, key: null, value: 'small', headers: [] }]);
  const replay = new Replay(log);
  t.is(replay.tornBatches, 0);
  for (let attempt = 0; attempt < 2; attempt++) {
    log.append(body, 1);
    t.is(Number(log.active?.base), 1, 'recovery would ignore a batch appended to the sealed segment');
    log.discardUnacknowledged();
  }
});

test('a batch whose segment was merged by compaction starts a new, non-overlapping segment', (t) => {
  const log = sealedAt(43);
  const body = batchOf([{ timestamp: 1, key: null, value: 'small', headers: [] }]);
  const replay = new Replay(log);
  t.is(
    replay.take(
      { entry: entryOf({ base: 43, segment: 37, position: 512, length: body.length }), body, damaged: false },
      1,
    ),
    'taken',
  );
  t.deepEqual(
    log.segments.map(({ base, end }) => [Number(base), Number(end)]),
    [
      [0, 43],
      [43, 44],
    ],
  );
});
