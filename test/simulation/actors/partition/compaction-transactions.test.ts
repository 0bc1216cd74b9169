/**
 * Compaction preserves each key's read-committed value across restarts and corrupt producer snapshots, and eventually
 * removes the markers of completed transactions.
 */
import { crc32c } from '@node-rs/crc32';
import test, { type ExecutionContext } from 'ava';
import fc from 'fast-check';
import { writeInt16, writeInt32 } from '../../../../src/base/bytes.ts';
import { producersPath } from '../../../../src/core/log/format/paths.ts';
import { id, type Offset } from '../../../../src/model/ids.ts';
import { KIB } from '../../../../src/model/limits.ts';
import {
  batchesIn,
  DELETE_HORIZON_FLAG,
  readAttributes,
  readBaseOffset,
  readNextOffset,
  readProducerId,
  TRANSACTIONAL_FLAG,
} from '../../../../src/records/batch.ts';
import { BatchBuilder } from '../../../../src/records/batch-builder.ts';
import { isControl, isTransactional, readMarker } from '../../../../src/records/control.ts';
import { openRecords } from '../../../../src/records/record.ts';
import { sized } from '../../../support/long.ts';
import { StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
const TOMBSTONE_MS = 60_000;
/** Longer than the compaction check interval. */
const CHECK_MS = 20_000;
const PLAIN = -1;

type Act =
  | { readonly kind: 'write'; readonly who: number; readonly key: number; readonly gone: boolean }
  | { readonly kind: 'end'; readonly who: number; readonly commit: boolean }
  | { readonly kind: 'wait'; readonly ms: number }
  | { readonly kind: 'restart'; readonly flip: boolean };

const who = fc.integer({ min: 0, max: 2 });
const acts: fc.Arbitrary<Act> = fc.oneof(
  {
    weight: 12,
    arbitrary: fc.record({
      kind: fc.constant('write' as const),
      who: fc.integer({ min: PLAIN, max: 2 }),
      key: fc.integer({ min: 0, max: 4 }),
      gone: fc.integer({ min: 0, max: 5 }).map((dice) => dice === 0),
    }),
  },
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('end' as const), who, commit: fc.boolean() }) },
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constant('wait' as const), ms: fc.integer({ min: 100, max: 90_000 }) }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('restart' as const), flip: fc.boolean() }) },
);

/** Tracks each key's latest committed value and the open transactions. */
class Model {
  readonly #newest = new Map<string, { readonly offset: number; readonly value: string | null }>();
  readonly open = new Map<number, { readonly offset: number; readonly key: string; readonly value: string | null }[]>();

  wrote(producer: number, offset: number, key: string, value: string | null): void {
    const record = { offset, key, value };
    if (producer === PLAIN) this.#keep(record);
    else this.open.set(producer, [...(this.open.get(producer) ?? []), record]);
  }

  ended(producer: number, commit: boolean): void {
    if (commit) for (const record of this.open.get(producer) ?? []) this.#keep(record);
    this.open.delete(producer);
  }

  #keep({
    key,
    offset,
    value,
  }: {
    readonly offset: number;
    readonly key: string;
    readonly value: string | null;
  }): void {
    if ((this.#newest.get(key)?.offset ?? -1) < offset) this.#newest.set(key, { offset, value });
  }

  get view(): [string, string][] {
    return [...this.#newest]
      .flatMap(([key, { value }]) => (value === null ? [] : [[key, value] as [string, string]]))
      .sort();
  }
}

class Story {
  readonly world = new StorageWorld({
    settings: {
      cleanup: 'compact',
      segmentBytes: 60 * KIB,
      segmentMs: 1_000,
      dirtyRatioMin: 0,
      tombstoneRetentionMs: TOMBSTONE_MS,
    },
  });
  readonly model = new Model();
  readonly #sequences = new Map<number, number>();
  readonly #epochs = new Map<number, number>();
  #serial = 0;

  write(producer: number, key: number, gone = false): void {
    const value = gone ? null : `${this.#serial++}`;
    const builder = new BatchBuilder();
    builder.add(this.world.world.clock.now(), `k${key}`, value);
    const baseSequence = this.#sequences.get(producer) ?? 0;
    const who = { producerId: producer, producerEpoch: this.#epochs.get(producer) ?? 0, baseSequence } as never;
    const bytes = builder.finish(crc32c, producer === PLAIN ? {} : { producer: who });
    if (producer !== PLAIN) {
      this.#sequences.set(producer, baseSequence + 1);
      writeInt16(bytes, 21, TRANSACTIONAL_FLAG);
      writeInt32(bytes, 17, crc32c(bytes.subarray(21)));
    }
    const offset = this.world.written(P, bytes);
    if (typeof offset === 'string') throw new Error(offset);
    this.model.wrote(producer, offset, `k${key}`, value);
  }

  /** Ends the transaction and bumps the epoch, as in transaction protocol version 2. */
  end(producer: number, commit: boolean): void {
    if (!this.model.open.has(producer)) return;
    const epoch = (this.#epochs.get(producer) ?? 0) + 1;
    this.#epochs.set(producer, epoch);
    this.#sequences.set(producer, 0);
    const marking = { type: 'mark', producer, epoch, commit, coordinatorEpoch: 0 } as const;
    if (this.world.ask(P, marking).type !== 'appended') throw new Error('no marker');
    this.model.ended(producer, commit);
  }

  do(act: Act): void {
    if (act.kind === 'write') this.write(act.who, act.key, act.gone);
    else if (act.kind === 'end') this.end(act.who, act.commit);
    else if (act.kind === 'wait') this.world.run(act.ms);
    else {
      this.world.stop();
      if (act.flip && this.#sequences.size > 0) this.#flip();
      this.world.start();
      this.world.run(100);
    }
  }

  /** Corrupts every producer snapshot slot. */
  #flip(): void {
    const path = producersPath(id(P));
    const bytes = this.world.disk.peek(path);
    for (const slot of [0, bytes.length / 2]) if (bytes[slot] !== 0) this.world.disk.flip(path, slot + 40, 1);
  }

  /** Visits every batch with its aborted status. */
  read(each: (batch: Uint8Array, isAborted: boolean) => void): { stable: number; end: number } {
    for (let offset = 0; ; ) {
      const answer = this.world.ask<'records'>(P, { type: 'read', offset: id<Offset>(offset), bytesMax: 2_000 });
      if (answer.type !== 'records') throw new Error(JSON.stringify(answer));
      if (answer.next === offset) return { stable: answer.stable, end: answer.end };
      filterLikeConsumer(answer.bytes, answer.aborted ?? [], each);
      offset = answer.next;
    }
  }

  get view(): [string, string][] {
    const newest = new Map<string, string | null>();
    this.read((batch, isAborted) => {
      if (isAborted || isControl(batch)) return;
      const opened = openRecords(batch, () => ({ ok: false, fault: null as never }), 0);
      if (!opened.ok) throw new Error('not readable');
      const text = (bytes: Uint8Array | null): string => Buffer.from(bytes ?? []).toString();
      while (opened.value.next()) {
        const { key, value } = opened.value;
        newest.set(text(key), value === null ? null : text(value));
      }
    });
    return [...newest].flatMap(([key, value]) => (value === null ? [] : [[key, value] as [string, string]])).sort();
  }
}

/**
 * Filters a response like a Kafka consumer: a producer's batches are aborted from the listed offset up to its abort
 * marker.
 */
function filterLikeConsumer(
  bytes: Uint8Array,
  aborted: readonly (readonly [producer: number, first: number])[],
  each: (batch: Uint8Array, isAborted: boolean) => void,
): void {
  const queue = [...aborted].sort(([, one], [, other]) => one - other);
  const abortedProducers = new Set<number>();
  for (const batch of batchesIn(bytes)) {
    while ((queue[0]?.[1] ?? Number.POSITIVE_INFINITY) < readNextOffset(batch))
      abortedProducers.add(queue.shift()?.[0] ?? 0);
    const producer = readProducerId(batch);
    if (isControl(batch) && readMarker(batch) === 'abort') abortedProducers.delete(producer);
    each(batch, isTransactional(batch) && abortedProducers.has(producer));
  }
}

function verify(t: ExecutionContext, story: Story): void {
  if (story.model.open.size === 0) {
    const { stable, end } = story.read(() => {});
    t.is(stable, end, 'nothing is open');
  }
  t.deepEqual(story.view, story.model.view);
}

test('compaction preserves the read-committed value of every key', (t) => {
  fc.assert(
    fc.property(fc.array(acts, { minLength: 10, maxLength: 60 }), (script) => {
      const story = new Story();
      for (const act of script) story.do(act);
      for (const producer of [...story.model.open.keys()]) story.end(producer, producer % 2 === 0);
      verify(t, story);
      for (let round = 0; round < 5; round++) {
        story.world.run(CHECK_MS + (round % 2) * TOMBSTONE_MS);
        verify(t, story);
        story.write(PLAIN, 9);
        story.do({ kind: 'restart', flip: round === 3 });
        verify(t, story);
      }
    }),
    { numRuns: sized(10, 2_000) },
  );
});

test('compaction eventually removes all markers but the last of each producer', (t) => {
  const story = new Story();
  for (let round = 0; round < 30; round++) {
    story.write(round % 2, round % 3);
    story.write(PLAIN, round % 3);
    story.end(round % 2, round % 4 < 2);
    story.world.run(1_500);
  }
  const markers = (): { offset: number; dated: boolean }[] => {
    const found: { offset: number; dated: boolean }[] = [];
    story.read((batch) => {
      const dated = (readAttributes(batch) & DELETE_HORIZON_FLAG) !== 0;
      if (isControl(batch)) found.push({ offset: readBaseOffset(batch), dated });
    });
    return found;
  };
  story.world.run(CHECK_MS);
  t.true(markers().length > 20 && markers().some(({ dated }) => dated), 'markers have a delete horizon');
  verify(t, story);
  for (let round = 0; round < 4; round++) {
    story.write(PLAIN, 9);
    story.world.run(CHECK_MS + TOMBSTONE_MS);
    verify(t, story);
  }
  t.true(markers().length <= 2, JSON.stringify(markers()));
  t.is(story.world.written(P, new Uint8Array(staleOf(story))), 'PRODUCER_FENCED');
});

/** Builds a batch with an old epoch, to check that the producer is still fenced. */
function staleOf(story: Story): Uint8Array {
  const builder = new BatchBuilder();
  builder.add(story.world.world.clock.now(), 'k', 'late');
  const bytes = builder.finish(crc32c, { producer: { producerId: 1, producerEpoch: 3, baseSequence: 0 } as never });
  writeInt16(bytes, 21, TRANSACTIONAL_FLAG);
  writeInt32(bytes, 17, crc32c(bytes.subarray(21)));
  return bytes;
}
