/** Finds the last or first message with each of many ids. It hashes what the index does not cover, and then reads only the hits. */

import { MATCHED_BYTES_MAX, type Match } from '../../src/core/log/search/search-batches.ts';
import { MIB } from '../../src/model/limits.ts';
import { contentBytes } from '../../src/model/message.ts';
import { readBaseOffset } from '../../src/records/batch.ts';
import { hashKey } from '../../src/records/key-hash.ts';
import { headerText, PROPERTY } from '../../src/records/properties.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { Task } from '../messaging/task.ts';
import { beginAfter, findHits, type Hits } from './hits.ts';
import type { HitSearch } from './probe.ts';

/** The hit that is examined next is the last. */
interface Wanted extends Hits {
  readonly id: string;
  /** Set if the first message in this range is wanted. */
  readonly range: readonly number[] | undefined;
  match?: Match;
}

/** After this many batches, or with this much found for later ids, a reply covers only the ids so far. */
const READS_MAX = 256;
const HELD_BYTES_MAX = 4 * MIB;
const HITS_MAX = 16;

const isIn = ({ range: [from = 0, end = Infinity] = [] }: Wanted, offset: number): boolean =>
  offset >= from && offset < end;

/** The part of a batch that has the hits. */
function spanOfHits(all: readonly Hits[], base: number, next: number): [from: number, to: number] {
  let [from, to] = [next, base];
  for (const { hits } of all)
    for (let at = hits.length - 1; at >= 0; at--) {
      const hit = hits[at] as number;
      if (hit < base || hit >= next) break;
      [from, to] = [Math.min(from, hit), Math.max(to, hit + 1)];
    }
  return [from, to];
}

export class LatestSearch {
  readonly #ask: RequestOf<'findMessages'>;
  readonly #search: HitSearch;
  /** The reply covers these. The list is cut short when that would get too large. */
  readonly #wanted: Wanted[];
  #matchedBytes = 0;
  /** Each hit is a record, and none stands for its whole batch. */
  #isExact = false;

  constructor(search: HitSearch, ask: RequestOf<'findMessages'>) {
    const encoder = new TextEncoder();
    this.#ask = ask;
    this.#search = search;
    this.#wanted = (ask.latest ?? []).map((id, at) => ({
      id,
      range: ask.firstIn?.[at],
      hash: hashKey(encoder.encode(id)),
      hits: [],
    }));
  }

  *run(): Task<ReplyOf<'findMessages'>> {
    const { call, topic, partition } = this.#ask;
    const bounds = yield* this.#search.replica.bounds();
    const { begin } = bounds;
    this.#isExact = yield* findHits(this.#search, this.#wanted, bounds, bounds.end);
    if (this.#ask.hits) {
      const hits = this.#wanted.flatMap(({ hits }) =>
        hits.length > HITS_MAX ? [[hits[0] as number, hits.at(-1) as number]] : hits.map((hit) => [hit]),
      );
      return { call, messages: [], hits, answered: this.#wanted.length };
    }
    for (const wanted of this.#wanted)
      if (wanted.range) wanted.hits = wanted.hits.filter((hit) => hit >= begin && isIn(wanted, hit)).reverse();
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

  /** Searches the batch of an id's last hit, also for the other ids whose last hit is in it. */
  *#examine(first: Wanted): Task<void> {
    const read = yield* this.#search.replica.read(first.hits.at(-1) as number, 1);
    if (read === null) return void (yield* beginAfter(this.#search.replica, first.hits.pop() as number));
    const base = readBaseOffset(read.bytes);
    const isHere = ({ match, hits }: Wanted): boolean =>
      match === undefined && (hits.at(-1) ?? -1) >= base && (hits.at(-1) as number) < read.next;
    const here = [first, ...this.#wanted.filter((other) => other !== first && isHere(other))];
    const input = {
      bytes: read.bytes,
      aborted: read.aborted ?? [],
      query: here.map(({ id }) => id),
      countMax: Infinity,
    };
    const byId = new Map<string | undefined, Wanted>(here.map((wanted) => [wanted.id, wanted]));
    const latest = new Map<string | undefined, Match>();
    const [start, to] = this.#isExact ? spanOfHits(here, base, read.next) : [base, read.next];
    try {
      for (let from = start; from < to; ) {
        const { matches, next } = yield* this.#search.replica.findRecords({ ...input, from, to });
        for (const match of matches) {
          const wanted = byId.get(headerText(match.headers, PROPERTY.messageId));
          if (wanted && isIn(wanted, match.offset) && !(wanted.range && latest.has(wanted.id)))
            latest.set(wanted.id, match);
        }
        from = Math.max(from + 1, next);
      }
    } finally {
      read.arenaRef?.release();
    }
    // Compaction may have removed the hit, and the read then starts at a later batch.
    first.hits.pop();
    for (const wanted of here) {
      const match = latest.get(wanted.id);
      if (match !== undefined) wanted.match = match;
      this.#matchedBytes += match === undefined ? 0 : contentBytes(match);
      while (isHere(wanted)) wanted.hits.pop();
    }
  }
}
