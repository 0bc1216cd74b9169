/**
 * Serves the coordinator's partition of `__consumer_offsets`, with the messages of a partition actor. Its feed exists only
 * from the first read until the readers have been away for a while.
 */
import type { Address, Context } from '../../runtime/actor.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import { OffsetsFeed, offsetAt } from '../../src/core/group/offsets/feed.ts';
import { readFeed } from '../../src/core/group/offsets/feed-records.ts';
import type { GroupRecord } from '../../src/core/group/record.ts';
import type { Authorizer } from '../../src/model/access/access.ts';
import { fault } from '../../src/model/faults.ts';
import type { Epoch, Offset } from '../../src/model/ids.ts';
import type { PartitionResponse } from '../partition/contract.ts';
import type { StateLog } from '../state/log.ts';
import type { OffsetsTopicRequest } from './contract.ts';
import type { CoordinatorState } from './parts.ts';

type RequestOf<Type> = Extract<OffsetsTopicRequest, { readonly type: Type }>;
type State = CoordinatorState & { readonly security: Authorizer };

const IDLE_MS_MAX = 600_000;
/** A reader may come from the feed of a node whose clock is this far ahead. */
const SKEW_MS_MAX = 3_600_000;
/** Building a feed visits every offset, so readers cannot have it done more often. */
const REBUILD_MS_MIN = 1_000;

export class OffsetsTopic {
  readonly #context: Context<never>;
  readonly #log: StateLog<GroupRecord>;
  readonly #state: State;
  readonly #crc32c: Crc32c;
  /** The readers that wait at the end of the feed, by sender and request number. */
  readonly #watches = new Map<string, { readonly from: Address; readonly request: number }>();
  #feed: OffsetsFeed | null = null;
  #chargedBytes = 0;
  #usedAt = 0;
  #rebuiltAt = Number.NEGATIVE_INFINITY;

  constructor(context: Context<never>, log: StateLog<GroupRecord>, state: State, crc32c: Crc32c) {
    this.#context = context;
    this.#log = log;
    this.#state = state;
    this.#crc32c = crc32c;
  }

  /** Call before a record is applied. */
  follow(record: GroupRecord): void {
    const feed = this.#feed;
    if (feed === null) return;
    const { end } = feed;
    feed.follow(record, this.#state.groups.get(record.group), this.#state.topics, this.#context.now());
    this.#recharge();
    if (feed.end > end) this.#wakeAll();
  }

  /** Call when the state is discarded. The waiting readers ask again. */
  reset(): void {
    this.#feed = null;
    this.#recharge();
    this.#wakeAll();
  }

  /** Frees a feed that is not read. Readers that wait are woken first, and prove that they exist by reading. */
  expire(): void {
    const now = this.#context.monotonic();
    if (now - this.#usedAt < IDLE_MS_MAX) return;
    if (this.#watches.size === 0) this.#feed = null;
    this.#recharge();
    this.#usedAt = now;
    this.#wakeAll();
  }

  unwatch(request: number, from: Address): void {
    this.#watches.delete(`${from.name} ${request}`);
  }

  serve(message: OffsetsTopicRequest, from: Address): void {
    const { request } = message;
    const { groups } = this.#state;
    // A feed is at most as large as the state that it starts with.
    const full =
      this.#feed === null ? groups.checkGrowth(groups.charge.bytes, 'OVERLOADED', 'a reader of the offsets') : null;
    if (full !== null) {
      this.#context.reply(from, { type: 'refused', request, fault: full } satisfies PartitionResponse);
      return;
    }
    this.#feed ??= new OffsetsFeed(this.#state.groups, this.#state.topics, this.#context.now());
    this.#usedAt = this.#context.monotonic();
    if (message.type === 'read' && message.offset > this.#feed.end) this.#rebuildAt(message.offset);
    this.#recharge();
    const feed = this.#feed;
    if (message.type === 'watch' && message.offset === feed.end) {
      this.#watches.set(`${from.name} ${request}`, { from, request });
      return;
    }
    const response = this.#responseTo(message, feed);
    // The feed is ahead of the log by the records that are not committed yet.
    this.#log.whenCommitted((refused) =>
      this.#context.reply(from, refused === null ? response : { type: 'refused', request, fault: refused }),
    );
  }

  #recharge(): void {
    const bytes = this.#feed?.bytes ?? 0;
    this.#state.groups.charge.add(bytes - this.#chargedBytes);
    this.#chargedBytes = bytes;
  }

  /** No feed that a reader may have seen has ended above this offset. */
  get #horizon(): Offset {
    return offsetAt(this.#context.now() + SKEW_MS_MAX) as Offset;
  }

  /** Starts over at the position of a reader that comes from a feed with higher offsets. */
  #rebuildAt(offset: number): void {
    const now = this.#context.monotonic();
    if (offset > this.#horizon || now - this.#rebuiltAt < REBUILD_MS_MIN) return;
    this.#rebuiltAt = now;
    this.#feed = new OffsetsFeed(this.#state.groups, this.#state.topics, this.#context.now(), offset);
    this.#wakeAll();
  }

  #responseTo(message: OffsetsTopicRequest, feed: OffsetsFeed): PartitionResponse {
    const { request } = message;
    switch (message.type) {
      case 'read':
        return this.#read(message, feed);
      case 'find':
        return { type: 'found', request, ...find(feed, message.at) };
      case 'epochEnd':
        return { type: 'found', request, offset: this.#horizon, timestamp: -1, epoch: message.epoch as Epoch };
      default:
        return { type: 'ready', request };
    }
  }

  /** An offset below the beginning is that of an earlier feed, and continues at the beginning. */
  #read({ request, offset, bytesMax, principal }: RequestOf<'read'>, feed: OffsetsFeed): PartitionResponse {
    const [begin, end] = [feed.begin as Offset, feed.end as Offset];
    if (offset > end) {
      const code = offset > this.#horizon ? 'OFFSET_OUT_OF_RANGE' : 'UNAVAILABLE';
      return { type: 'refused', request, fault: fault(code, `offset ${offset} is above the end, ${end}`) };
    }
    const { groups, security } = this.#state;
    const mayDescribe = (name: string): boolean =>
      principal === undefined || !security.authorize(principal, 'describe', { type: 'group', name });
    const { bytes, next } = readFeed(feed, groups, { offset, bytesMax, mayDescribe }, this.#crc32c);
    return { type: 'records', request, begin, end, stable: end, next: next as Offset, bytes };
  }

  #wakeAll(): void {
    for (const { from, request } of this.#watches.values())
      this.#context.reply(from, { type: 'ready', request } satisfies PartitionResponse);
    this.#watches.clear();
  }
}

function find(feed: OffsetsFeed, at: RequestOf<'find'>['at']): { offset: Offset; timestamp: number } {
  let found = { offset: (at === 'begin' ? feed.begin : feed.end) as Offset, timestamp: -1 };
  if (at === 'begin' || at === 'end') return found;
  for (const { offset, change } of feed.from(feed.begin)) {
    if (at === 'newest' ? change.at <= found.timestamp : change.at < at) continue;
    found = { offset: offset as Offset, timestamp: Math.floor(change.at) };
    if (at !== 'newest') break;
  }
  return found;
}
