/** Helpers that drive the journal state machine and inspect its effects. */

import { crc32c } from '@node-rs/crc32';
import { writeInt64 } from '../../../src/base/bytes.ts';
import { ENTRY_BYTES, INDEX_SEED, writeEntry } from '../../../src/core/log/format/entry.ts';
import { readHeader } from '../../../src/core/log/format/write-group.ts';
import type { JournalEffect, JournalError, Store } from '../../../src/core/log/journal/effect.ts';
import { GROUP_BYTES_MAX, Journal } from '../../../src/core/log/journal/journal.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import { readCrc, readEpoch } from '../../../src/records/batch.ts';
import { batch } from '../storage-world.ts';

export type Effect = JournalEffect<string>;

export function begin(fileBytes = 64 * KIB, now = () => 0): Journal<string> {
  const memories = [new Uint8Array(GROUP_BYTES_MAX), new Uint8Array(GROUP_BYTES_MAX)];
  const first = { nextNumber: 1, nextSequence: 1, durable: new Map() };
  return new Journal({
    shard: 0,
    shards: 1,
    fileBytes,
    filesMax: 2,
    concurrentBytesMin: 128 * KIB,
    crc32c,
    memories,
    now,
    ...first,
  });
}

export function store(partition: number, base: number, rest: Partial<Store<string>> = {}): Store<string> {
  const body = batch([`${partition} at ${base}`]);
  writeInt64(body, 0, base);
  const entry = new Uint8Array(ENTRY_BYTES);
  const place = { partition: id<PartitionId>(partition), base, next: base + 1, segment: 0, position: 0, durable: 0 };
  const fields = {
    ...place,
    length: body.length,
    epoch: readEpoch(body),
    maxTimestamp: 1,
    crc: readCrc(body),
    flags: 0,
  };
  writeEntry(entry, 0, fields as never, INDEX_SEED);
  const client = `client ${partition}`;
  return { partition: place.partition, era: 1, entry, body, arenaRef: undefined, flushIntervalMs: 0, client, ...rest };
}

export function give(journal: Journal<string>, request: Store<string>): void {
  journal.store(request);
  journal.advance();
}

export function written(journal: Journal<string>, error: JournalError | null, number: number): void {
  journal.written(error, number);
  journal.advance();
}

export function synced(journal: Journal<string>, error: JournalError | null): void {
  journal.synced(error);
  journal.advance();
}

export function take(journal: Journal<string>): Effect[] {
  journal.checkInvariants();
  return journal.effects.splice(0);
}
export const kinds = (effects: readonly Effect[]): string[] => effects.map((effect) => effect.kind);
export const numberOf = (effects: readonly Effect[]): number => readHeader(groupOf(effects), 0, crc32c)?.number ?? 0;
export const groupOf = (effects: readonly Effect[]): Uint8Array => {
  const write = effects.find((effect) => effect.kind === 'write');
  return write?.kind === 'write' ? write.bytes.slice() : new Uint8Array(0);
};

export const clientsOf = (effects: readonly Effect[], kind = 'stored'): string[] =>
  effects.flatMap((effect) => ('client' in effect && effect.kind === kind ? [effect.client] : [])).sort();

/** Completes the pending write and returns the resulting effects. */
export function write(journal: Journal<string>): Effect[] {
  const effects = take(journal);
  written(journal, null, numberOf(effects));
  return take(journal);
}
