/** Serves one `findMessages` request. The index only selects the batches to read; what it does not cover is scanned. */

import { ANY_KEY, hashKey } from '../../src/log/search/key-entries.ts';
import { bucketRange, chainFrom, type KeyRun, offsetsIn, runName, slotRange } from '../../src/log/search/key-run.ts';
import { MATCHED_BYTES_MAX, type Match, type Matches, type SearchJob } from '../../src/log/search/search-batches.ts';
import type { Crc32c } from '../../src/model/crc.ts';
import { id, type Offset, type Timestamp } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import type { FindMessagesReply, FindMessagesRequest } from '../../src/requests/lookup.ts';
import type { Task } from '../messaging/task.ts';
import type { LocalReplica } from './local-replica.ts';

/** A request returns its position after this many reads of the log. */
const READS_MAX = 32;

export class PartitionSearch {
  readonly #replica: LocalReplica;
  readonly #ask: FindMessagesRequest;
  readonly #crc32c: Crc32c;
  readonly #matches: Match[] = [];
  #bytes = 0;
  #reads = 0;
  /** Every match below this offset has been collected. */
  #position = 0;

  constructor(replica: LocalReplica, ask: FindMessagesRequest, crc32c: Crc32c) {
    this.#replica = replica;
    this.#ask = ask;
    this.#crc32c = crc32c;
  }

  /** @param onGap is called with the log start offset if the index does not reach the end of the log. */
  *run(indexed: boolean, onGap: (begin: number) => void): Task<FindMessagesReply> {
    const { call, topic, partition, offset, since, messageId, key } = this.#ask;
    const end = yield* this.#replica.offsetAt('end');
    const begin = yield* this.#replica.offsetAt('begin');
    this.#position = Math.max(begin, offset ?? 0);
    if (since && this.#position === begin) this.#position = yield* this.#replica.offsetAt(id<Timestamp>(since));
    const term = messageId ?? key;
    if (indexed && term !== undefined) {
      yield* this.#followIndex(hashKey(new TextEncoder().encode(term)));
      if (this.#position < end && !this.#isFull) onGap(begin);
    }
    while (this.#position < end && !this.#isFull) yield* this.#examine(this.#position, MIB);
    const messages = this.#matches.map((match) => ({ topic, partition, ...match }));
    return { call, messages, ...(this.#position < end && { next: id<Offset>(this.#position) }) };
  }

  get #isFull(): boolean {
    return this.#matches.length >= this.#ask.countMax || this.#bytes >= MATCHED_BYTES_MAX || this.#reads >= READS_MAX;
  }

  *#followIndex(hash: number): Task<void> {
    const names = (yield* this.#replica.listFiles()) ?? [];
    for (const run of yield* this.#replica.verified(chainFrom(names, this.#position))) {
      const hits = yield* this.#probe(run, hash);
      if (hits === null) return;
      for (const hit of hits) {
        if (hit >= this.#position) yield* this.#examine(hit, 1);
        if (this.#isFull) return;
      }
      this.#position = Math.max(this.#position, run.next);
    }
  }

  /** Returns null if the run was just merged into another, or is damaged. */
  *#probe(run: KeyRun, hash: number): Task<number[] | null> {
    const file = yield* this.#replica.open(runName(run));
    if (file === undefined) return null;
    const hits: (number[] | null)[] = [];
    for (const wanted of [hash, ANY_KEY]) {
      const slot = yield* this.#replica.readRange(file, slotRange(run.entries, wanted));
      const bucket = yield* this.#replica.readRange(file, bucketRange(run.entries, slot));
      hits.push(offsetsIn(slot, bucket, wanted, this.#crc32c));
    }
    this.#replica.close(file);
    const [exact, unindexed] = hits;
    if (exact && unindexed) return unindexed.length === 0 ? exact : exact.concat(unindexed).sort((a, b) => a - b);
    yield* this.#replica.removeFiles([runName(run)]);
    return null;
  }

  /** Searches the batches from the one that contains `offset`. */
  *#examine(offset: number, bytesMax: number): Task<void> {
    const read = yield* this.#replica.read(offset, bytesMax);
    // Retention has overtaken the search. The next request starts at the new log start offset.
    this.#reads += read === null ? READS_MAX : 1;
    if (read === null) return;
    const job: SearchJob = {
      bytes: read.bytes,
      aborted: read.aborted ?? [],
      query: this.#ask,
      from: this.#position,
      countMax: this.#ask.countMax - this.#matches.length,
    };
    const { matches, bytes, next } = yield* this.#replica.job<Matches>('findRecords', job, read);
    this.#matches.push(...matches);
    this.#bytes += bytes;
    this.#position = next;
  }
}
