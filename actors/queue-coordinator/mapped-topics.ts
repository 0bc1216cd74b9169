/**
 * Follows the topics whose settings map them to an extension's protocol. A new topic is read before publishers switch to
 * it, and an unmapped one for a while afterwards, so a change of mapping loses no message.
 *
 * Each routed topic has a tag, which is an index into an append-only list of names. Queue entries store the tag, so a
 * message keeps its names if the mapping changes while it waits.
 */
import type { Fault } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { type MappedProtocol, mappingStart } from '../../src/model/mapping-starts.ts';
import type { ExtensionHost } from './extension.ts';

export type Tags = readonly (readonly [topic: TopicId, tag: number])[];
type Done = (failure: Fault | null) => void;

export interface MappingRules<Source, Name> {
  readonly protocol: MappedProtocol;
  /** How long an unmapped topic is still read. Longer than a publish can be in flight. */
  readonly graceMs: number;
  /** Returns the index of the source's name, after appending it if it is missing. */
  tagOf(source: Source, names: Name[]): number;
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

export class MappedTopics<Source extends { readonly topic: TopicId }, Name> {
  names: readonly Name[];
  tags: ReadonlyMap<TopicId, number> = new Map();
  /** The sources in the catalog, and those in force. They differ until the new topics are followed. */
  latest: readonly Source[] = [];
  current = this.latest;
  readonly #host: ExtensionHost;
  readonly #rules: MappingRules<Source, Name>;
  #latestJson = '';

  constructor(host: ExtensionHost, rules: MappingRules<Source, Name>, names: readonly Name[] = []) {
    this.#host = host;
    this.#rules = rules;
    this.names = names;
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
    const names = [...this.names];
    const tags = added.map(({ source }) => [source.topic, this.#rules.tagOf(source, names)] as const);
    this.#rules.propose(names, [...this.tags, ...tags]);
    for (const { source, start } of added) host.followFrom(source.topic, start);
  }

  #adopt(sources: readonly Source[]): void {
    const names = [...this.names];
    const tags = sources.map((source) => [source.topic, this.#rules.tagOf(source, names)] as const);
    const unmapped = [...this.tags].filter(([old]) => !sources.some(({ topic }) => topic === old));
    this.#rules.propose(names, [...unmapped, ...tags]);
    this.current = sources;
    this.#rules.changed?.();
    if (unmapped.length > 0) this.#host.after(this.#rules.graceMs, () => this.#forget(unmapped, sources, tags));
  }

  /** If the mapping has changed again, that change starts another grace period. */
  #forget(unmapped: Tags, sources: readonly Source[], tags: Tags): void {
    const host = this.#host;
    host.barrier((failure) => {
      if (this.latest !== sources) return;
      if (failure !== null) return void host.after(RETRY_MS, () => this.#forget(unmapped, sources, tags));
      // A topic that is kept for undo continues where it was if it returns.
      const { metadata } = host.init;
      const kept = unmapped.filter(([topic]) => host.topics.get(topic) === undefined && metadata.storedTopic(topic));
      for (const one of unmapped) if (!kept.includes(one)) host.unfollow(one[0]);
      this.#rules.propose(this.names, [...kept, ...tags]);
      this.#rules.changed?.();
    });
  }
}
