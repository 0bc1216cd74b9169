/**
 * Follows the topics whose settings map them to an extension's protocol. A new topic is read before publishers switch to
 * it, and an unmapped one for a while afterwards, so a change of mapping loses no message.
 *
 * Each routed topic has a tag, which is an index into a list of names. Queue entries store the tag, so a message keeps
 * its names if the mapping changes while it waits. Once neither a topic nor an entry has a tag, its place in the list is
 * vacant, and the next new name takes it.
 */
import type { Fault } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { type MappedProtocol, mappingStart } from '../../src/model/topics/mapping-starts.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import type { ExtensionHost, QueueHandle } from './extension.ts';

export type Tags = readonly (readonly [topic: TopicId, tag: number])[];
type Done = (failure: Fault | null) => void;

export interface MappingRules<Source, Name> {
  readonly protocol: MappedProtocol;
  /** How long an unmapped topic is still read. Longer than a publish can be in flight. */
  readonly graceMs: number;
  /** Fills a vacant place in the list, and equals no real name. */
  readonly vacant: Name;
  nameOf(source: Source): Name;
  /** The part of an entry's tag that is an index into the names. */
  indexIn(tag: number, queue: QueueHandle): number;
  /** Whether the queue can have entries with this name at all. */
  mayHold(queue: QueueHandle, name: Name): boolean;
  /** Whether a deleted topic of this name has receivers if an undo brings it back. */
  mayReturn(name: Name): boolean;
  /** While this is false, the topics are not followed and a new mapping applies at once. */
  needsRecords(): boolean;
  /** Whether the records since a topic was mapped may have receivers here. */
  hasReceivers(source: Source): boolean;
  /** Proposes the extension's record, which leads to {@link MappedTopics.apply}. */
  propose(names: readonly Name[], tags: Tags): void;
  /** Called when a mapping has come into force, and when an unmapped topic is no longer read. */
  changed?(): void;
}

const RETRY_MS = 1_000;
/** No publish to a deleted topic succeeds, so its tag only waits for the coordinators that have yet to hear of that. */
const DELETED_GRACE_MS = 3_000;
/** A search for unused names reads at most this many entries. The remaining queues keep all names that they may hold. */
const SEARCHED_ENTRIES_MAX = 100_000;
/** While waiting messages keep old names, the pause between two searches doubles up to this. */
const SEARCH_PAUSE_MS_MAX = 600_000;

export class MappedTopics<Source extends { readonly topic: TopicId }, Name> {
  names: readonly Name[];
  tags: ReadonlyMap<TopicId, number> = new Map();
  /** The sources in the catalog, and those in force. They differ until the new topics are followed. */
  latest: readonly Source[] = [];
  current = this.latest;
  readonly #host: ExtensionHost;
  readonly #rules: MappingRules<Source, Name>;
  /** The first names are never forgotten. */
  readonly #fixedNames: number;
  /** When each topic that is still routed lost its mapping, in monotonic ms. */
  readonly #unmappedAt = new Map<TopicId, number>();
  readonly #graceTimer: FirstDeadline;
  readonly #searchTimer: FirstDeadline;
  #searchPauseMs = RETRY_MS;
  #latestJson = '';

  constructor(host: ExtensionHost, rules: MappingRules<Source, Name>, names: readonly Name[] = []) {
    this.#host = host;
    this.#rules = rules;
    this.names = names;
    this.#fixedNames = names.length;
    this.#graceTimer = new FirstDeadline(host.context, () => this.#endGrace());
    this.#searchTimer = new FirstDeadline(host.context, () => this.#forgetNames());
  }

  get isCurrent(): boolean {
    return this.current === this.latest;
  }

  apply(names: readonly Name[], tags: Tags): void {
    this.names = names;
    this.tags = new Map(tags);
  }

  /** Takes the sources that the catalog has now. Call {@link follow} unless they are current afterwards. */
  update(sources: readonly Source[]): void {
    const json = JSON.stringify(sources);
    // A topic that was kept for undo may have been released.
    this.#awaitGrace();
    if (json === this.#latestJson) return;
    this.#latestJson = json;
    this.latest = sources;
    if (this.#rules.needsRecords()) this.#routeAdded(sources);
    else this.#adopt(sources);
  }

  /**
   * Reads the topics from now on, and calls back once everything committed so far is routed. The latest sources are then
   * in force.
   * @param others topics to follow although they are not mapped.
   */
  follow(then: Done, others: readonly TopicId[] = []): void {
    const sources = this.latest;
    const exists = (topic: TopicId): boolean => this.#host.topics.get(topic) !== undefined;
    const topics = [...new Set([...this.tags.keys(), ...sources.map(({ topic }) => topic), ...others])].filter(exists);
    this.#host.follow(topics, (failure) => {
      // A topic that is deleted meanwhile must not fail the clients of the others.
      if (failure !== null && !topics.every(exists)) return this.follow(then, others);
      if (failure === null && this.current !== sources && !this.isCurrent) this.#adopt(sources);
      then(failure);
    });
  }

  /** All records since a topic was mapped belong to the receivers that were there already. */
  #routeAdded(sources: readonly Source[]): void {
    const host = this.#host;
    const added = sources.flatMap((source) => {
      const start = mappingStart(host.topics.get(source.topic), this.#rules.protocol);
      return start && !this.tags.has(source.topic) && this.#rules.hasReceivers(source) ? { source, start } : [];
    });
    if (added.length === 0) return;
    this.#tag(added.map(({ source }) => source));
    for (const { source, start } of added) host.followFrom(source.topic, start);
  }

  #adopt(sources: readonly Source[]): void {
    this.#tag(sources);
    this.current = sources;
    const mapped = new Set(sources.map(({ topic }) => topic));
    for (const topic of this.tags.keys()) {
      if (mapped.has(topic)) this.#unmappedAt.delete(topic);
      else if (!this.#unmappedAt.has(topic)) this.#unmappedAt.set(topic, this.#host.context.monotonic());
    }
    this.#rules.changed?.();
    this.#awaitGrace();
    if (this.#unusedTags().size > 0) this.#searchTimer.within(this.#rules.graceMs);
  }

  /** Gives the topics the tags of their present names, and puts them last. */
  #tag(sources: readonly Source[]): void {
    const names = [...this.names];
    const keys = names.map((name) => JSON.stringify(name));
    const indexes = new Map(keys.map((key, index) => [key, index]));
    const vacantKey = JSON.stringify(this.#rules.vacant);
    const vacancies = keys.flatMap((key, index) => (key === vacantKey ? index : [])).reverse();
    const tags = new Map(this.tags);
    for (const source of sources) {
      const name = this.#rules.nameOf(source);
      const key = JSON.stringify(name);
      const index = indexes.get(key) ?? vacancies.pop() ?? names.length;
      names[index] = name;
      indexes.set(key, index);
      tags.delete(source.topic);
      tags.set(source.topic, index);
    }
    const isChanged = ({ topic }: Source): boolean => tags.get(topic) !== this.tags.get(topic);
    if (sources.some(isChanged) || String([...tags.keys()]) !== String([...this.tags.keys()]))
      this.#rules.propose(names, [...tags]);
  }

  // ---- forgetting

  /** When an unmapped topic need no longer be read. One that is kept for undo continues where it was if it returns. */
  #graceEndOf(topic: TopicId, unmappedAt: number): number {
    const { topics, init } = this.#host;
    if (topics.get(topic) !== undefined) return unmappedAt + this.#rules.graceMs;
    const isKept =
      init.metadata.storedTopic(topic) && this.#rules.mayReturn(this.names[this.tags.get(topic) ?? 0] as Name);
    return isKept ? Number.POSITIVE_INFINITY : unmappedAt + DELETED_GRACE_MS;
  }

  /** The pause lets the topics of a burst of changes share one record. */
  #awaitGrace(): void {
    let first = Number.POSITIVE_INFINITY;
    for (const [topic, at] of this.#unmappedAt) first = Math.min(first, this.#graceEndOf(topic, at));
    if (first < Number.POSITIVE_INFINITY)
      this.#graceTimer.within(Math.max(RETRY_MS, first - this.#host.context.monotonic()));
  }

  #endGrace(): void {
    const host = this.#host;
    const now = host.context.monotonic();
    host.barrier((failure) => {
      const mapped = new Set(this.latest.map(({ topic }) => topic));
      const ended = [...this.#unmappedAt].filter(
        ([topic, at]) => !mapped.has(topic) && this.#graceEndOf(topic, at) <= now,
      );
      if (failure === null && ended.length > 0) this.#forgetTopics(ended.map(([topic]) => topic));
      this.#awaitGrace();
    });
  }

  #forgetTopics(topics: readonly TopicId[]): void {
    const tags = new Map(this.tags);
    for (const topic of topics) {
      this.#host.unfollow(topic);
      this.#unmappedAt.delete(topic);
      tags.delete(topic);
    }
    this.#rules.propose(this.names, [...tags]);
    this.#rules.changed?.();
    this.#searchTimer.within(0);
  }

  /** The places in the list that have a name, but no topic. */
  #unusedTags(): Set<number> {
    const vacantKey = JSON.stringify(this.#rules.vacant);
    const unused = new Set<number>();
    for (const [index, name] of this.names.entries())
      if (index >= this.#fixedNames && JSON.stringify(name) !== vacantKey) unused.add(index);
    for (const tag of this.tags.values()) unused.delete(tag);
    return unused;
  }

  /** The search runs in one turn, because entries move between queues. */
  #forgetNames(): void {
    const unused = this.#unusedTags();
    const { size } = unused;
    this.#removeHeld(unused);
    if (unused.size > 0) {
      const { vacant } = this.#rules;
      const names = this.names.map((name, index) => (unused.has(index) ? vacant : name));
      const vacantKey = JSON.stringify(vacant);
      while (JSON.stringify(names.at(-1)) === vacantKey) names.pop();
      this.#rules.propose(names, [...this.tags]);
    }
    this.#searchPauseMs = unused.size === size ? RETRY_MS : Math.min(SEARCH_PAUSE_MS_MAX, 2 * this.#searchPauseMs);
    if (unused.size < size) this.#searchTimer.within(this.#searchPauseMs);
  }

  /** Removes the tags that a waiting message has, or may have. */
  #removeHeld(tags: Set<number>): void {
    const rules = this.#rules;
    let entriesLeft = SEARCHED_ENTRIES_MAX;
    for (const [queue, held] of this.#host.tagsByQueue()) {
      const mayHold = (tag: number): boolean => rules.mayHold(queue, this.names[tag] as Name);
      for (const tag of held) {
        if (tag !== null && entriesLeft-- > 0) tags.delete(rules.indexIn(tag, queue));
        else {
          for (const one of tags) if (mayHold(one)) tags.delete(one);
          break;
        }
      }
      if (tags.size === 0) return;
    }
  }
}
