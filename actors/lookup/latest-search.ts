/** Finds the last message with each of many ids. It hashes what the index does not cover, and then reads only the hits. */

import { ANY_KEY, type KeyEntries } from '../../src/log/search/key-entries.ts';
import { chainFrom, collectOffsets } from '../../src/log/search/key-run.ts';
import { MATCHED_BYTES_MAX, type Match, type Matches, type SearchJob } from '../../src/log/search/search-batches.ts';
import { readBaseOffset } from '../../src/model/batch.ts';
import type { Crc32c } from '../../src/model/crc.ts';
import { fault } from '../../src/model/faults.ts';
import { hashKey } from '../../src/model/key-hash.ts';
import { MIB } from '../../src/model/limits.ts';
import { contentBytes } from '../../src/model/message.ts';
import { headerText, PROPERTY } from '../../src/model/properties.ts';
import type { FindMessagesReply, FindMessagesRequest } from '../../src/requests/lookup.ts';
import type { Task } from '../messaging/task.ts';
import { type LocalReplica, LookupFailure } from './local-replica.ts';
import { probe } from './probe.ts';

interface Wanted {
  readonly id: string;
  readonly hash: number;
  /** The offsets that may have it, ascending. */
  hits: number[];
  match?: Match;
}

/** After this many batches, or with this much found for later ids, a reply covers only the ids so far. */
const READS_MAX = 256;
const HELD_BYTES_MAX = 4 * MIB;

export class LatestSearch {
  readonly #replica: LocalReplica;
  readonly #ask: FindMessagesRequest;
  readonly #crc32c: Crc32c;
  /** The reply covers these. The list is cut short when that would get too large. */
  readonly #wanted: Wanted[];
  #matchedBytes = 0;

  constructor(replica: LocalReplica, ask: FindMessagesRequest, crc32c: Crc32c) {
    const encoder = new TextEncoder();
    this.#replica = replica;
    this.#ask = ask;
    this.#crc32c = crc32c;
    this.#wanted = (ask.latest ?? []).map((id) => ({ id, hash: hashKey(encoder.encode(id)), hits: [] }));
  }

  /** @param onGap is called with the log start offset if the index is far from the end of the log. */
  *run(indexed: boolean, onGap: (begin: number) => void): Task<FindMessagesReply> {
    const { call, topic, partition } = this.#ask;
    const end = yield* this.#replica.offsetAt('end', true);
    const begin = yield* this.#replica.offsetAt('begin');
    const indexedTo = indexed && begin < end ? yield* this.#probeIndex(begin) : begin;
    if ((yield* this.#hashTail(indexedTo, end)) > 1 && indexed) onGap(begin);
    let bytes = 0;
    let reads = 0;
    for (const [index, wanted] of this.#wanted.entries()) {
      if (bytes >= MATCHED_BYTES_MAX || this.#matchedBytes >= HELD_BYTES_MAX || reads >= READS_MAX) {
        this.#wanted.length = index;
        break;
      }
      for (; wanted.match === undefined && (wanted.hits.at(-1) ?? -1) >= begin; reads++) yield* this.#examine(wanted);
      bytes += wanted.match === undefined ? 0 : contentBytes(wanted.match);
    }
    const messages = this.#wanted.flatMap(({ match }) => (match === undefined ? [] : { topic, partition, ...match }));
    return { call, messages, answered: this.#wanted.length };
  }

  /** Returns the offset up to which the index has been searched. */
  *#probeIndex(begin: number): Task<number> {
    const names = (yield* this.#replica.listFiles()) ?? [];
    const hashes = this.#wanted.map(({ hash }) => hash);
    let position = begin;
    for (const run of yield* this.#replica.verified(chainFrom(names, begin))) {
      const found = yield* probe(this.#replica, run, hashes, this.#crc32c);
      if (found === null) break;
      for (const [index, wanted] of this.#wanted.entries()) addHits(wanted, found[index] as number[]);
      position = run.next;
    }
    return position;
  }

  /** Returns the number of reads. A hit behind an open transaction cannot be read yet, and must not count as absent. */
  *#hashTail(from: number, end: number): Task<number> {
    const byHash = new Map([ANY_KEY, ...this.#wanted.map(({ hash }) => hash)].map((hash) => [hash, [] as number[]]));
    let reads = 0;
    for (let position = from; position < end; reads++) {
      const stable = yield* this.#replica.read(position, MIB);
      const read = stable ?? (yield* this.#replica.read(position, MIB, true));
      if (read === null) position = yield* this.#beginAfter(position);
      else {
        const { packed, next } = yield* this.#replica.job<KeyEntries>('indexKeys', read.bytes, read);
        collectOffsets(packed, (hash) => {
          if (stable !== null || !byHash.has(hash)) return byHash.get(hash);
          throw new LookupFailure(fault('UNAVAILABLE', 'the message is behind an open transaction'));
        });
        position = next;
      }
    }
    const unindexed = byHash.get(ANY_KEY) as number[];
    for (const wanted of this.#wanted) {
      const exact = byHash.get(wanted.hash) as number[];
      addHits(wanted, unindexed.length === 0 ? exact : exact.concat(unindexed).sort((a, b) => a - b));
    }
    return reads;
  }

  /** Call when a read has found nothing. Either retention has overtaken the search, or the replica has restarted. */
  *#beginAfter(offset: number): Task<number> {
    const begin = yield* this.#replica.offsetAt('begin');
    if (begin > offset) return begin;
    throw new LookupFailure(fault('UNAVAILABLE', `the replica cannot read offset ${offset} now`));
  }

  /** Searches the batch of an id's last hit, also for the other ids whose last hit is in it. */
  *#examine(first: Wanted): Task<void> {
    const read = yield* this.#replica.read(first.hits.at(-1) as number, 1);
    if (read === null) return void (yield* this.#beginAfter(first.hits.pop() as number));
    const base = readBaseOffset(read.bytes);
    const isHere = ({ match, hits }: Wanted): boolean =>
      match === undefined && (hits.at(-1) ?? -1) >= base && (hits.at(-1) as number) < read.next;
    const here = [first, ...this.#wanted.filter((other) => other !== first && isHere(other))];
    const job = { bytes: read.bytes, aborted: read.aborted ?? [], query: here.map(({ id }) => id), countMax: Infinity };
    const latest = new Map<string | undefined, Match>();
    try {
      for (let from: number = base; from < read.next; ) {
        const { matches, next } = yield* this.#replica.job<Matches>('findRecords', {
          ...job,
          from,
        } satisfies SearchJob);
        for (const match of matches) latest.set(headerText(match.headers, PROPERTY.messageId), match);
        from = Math.max(from + 1, next);
      }
    } finally {
      read.lease?.release();
    }
    // Compaction may have removed the hit, and the read then starts at a later batch.
    first.hits.pop();
    for (const wanted of here) {
      const match = latest.get(wanted.id);
      if (match !== undefined) wanted.match = match;
      this.#matchedBytes += match === undefined ? 0 : contentBytes(match);
      while ((wanted.hits.at(-1) ?? -1) >= base) wanted.hits.pop();
    }
  }
}

function addHits(wanted: Wanted, hits: readonly number[]): void {
  if (hits.length > 0) wanted.hits = wanted.hits.concat(hits);
}
