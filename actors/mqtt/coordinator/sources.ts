/**
 * The topics that carry MQTT messages. A coordinator gives its publishers a new mapping only after all coordinators
 * read the new topic.
 */

import { type Fault, fault, ok, type Result } from '../../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { firstIdsOf } from '../../../src/model/mirror/state.ts';
import { DEFAULT_TOPIC_MARK, isPrefix, type Mapping, RETAINED_TOPIC_MARK } from '../../../src/model/mqtt/mapping.ts';
import { withScaledLimits } from '../../../src/model/topics/ordered-topics.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { flushIntervalOf } from '../../../src/model/topics/topic.ts';
import { tagPrefix } from '../../../src/protocols/mqtt/delivery-tag.ts';
import { names, type TopicName } from '../../../src/protocols/mqtt/name-cache.ts';
import { HEADER } from '../../../src/protocols/mqtt/records.ts';
import { headerText } from '../../../src/records/properties.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import { gatherEach } from '../../messaging/gather.ts';
import { MappedTopics, type Tags } from '../../queue-coordinator/mapped-topics.ts';
import { ALL_COORDINATORS } from '../contract.ts';
import type { Holder } from '../rights.ts';
import { type Environment, RETAINED_COORDINATOR, RETRY_MS, type Respond, refusal } from './environment.ts';

export interface SourcesRecord {
  readonly type: 'sources';
  /** The names to which the tags refer. */
  readonly prefixes: readonly string[];
  readonly topics: Tags;
}

/** Answered once the coordinator knows these mappings, and reads their topics if it needs to. */
export interface SyncCommand {
  readonly op: 'sync';
  readonly mappings: string;
}

export interface SourcesOwner {
  /** Whether anything here would match a record. Otherwise the topics are not read. */
  needsRecords(): boolean;
  announced(mappings: readonly Mapping[]): void;
  /** The prefix of a routed topic may have changed. */
  changed(): void;
}

type Done = (failure: Fault | null) => void;

/** In the queue of the retained store, the whole tag is the index of the prefix. */
export const RETAINED_QUEUE = 'retained';
const FIRST_IDS_MAX = 1_000;
const UNMAPPED_GRACE_MS = 10_000;

export class Sources {
  readonly #environment: Environment;
  readonly #owner: SourcesOwner;
  readonly #mapped: MappedTopics<Mapping, string>;
  /** The JSON of the mappings in the catalog, and of those that all coordinators have confirmed. */
  #latest = '';
  #announced: string | null = null;
  readonly #byFirstId = new Map<number, (string | undefined)[]>();
  #waiting: Done[] = [];
  /** The mappings that publishers may use. They lag behind {@link Sources.mappings} until all coordinators confirm. */
  confirmedMappings: readonly Mapping[] = [];
  retainedTopic: TopicId | undefined;

  constructor(environment: Environment, owner: SourcesOwner) {
    this.#environment = environment;
    this.#owner = owner;
    const { host } = environment;
    this.#mapped = new MappedTopics<Mapping, string>(
      host,
      {
        protocol: 'mqtt',
        graceMs: UNMAPPED_GRACE_MS,
        vacant: '#',
        nameOf: ({ prefix }) => prefix,
        indexIn: (tag, { ref }) => (ref.name === RETAINED_QUEUE ? tag : tagPrefix(tag)),
        mayHold: () => true,
        mayReturn: () => true,
        needsRecords: () => owner.needsRecords(),
        hasReceivers: () => this.inUse,
        propose: (prefixes, topics) => host.propose({ type: 'sources', prefixes, topics } satisfies SourcesRecord),
        changed: () => owner.changed(),
      },
      [''],
    );
  }

  /** As the catalog has them. */
  get mappings(): readonly Mapping[] {
    return this.#mapped.latest;
  }

  get inUse(): boolean {
    return this.#mapped.tags.size > 0;
  }

  get topics(): TopicId[] {
    return [...this.#mapped.tags.keys()];
  }

  get hasInterval(): boolean {
    return this.topics.some((topic) => flushIntervalOf(this.#environment.host.topics.get(topic)) > 0);
  }

  apply({ prefixes, topics }: SourcesRecord): void {
    this.#mapped.apply(prefixes, topics);
  }

  snapshot(): SourcesRecord[] {
    return [{ type: 'sources', prefixes: this.#mapped.names, topics: [...this.#mapped.tags] }];
  }

  /** The topic of the names that are not mapped. */
  get defaultTopic(): TopicId | undefined {
    return this.mappings.at(-1)?.topic;
  }

  /** Undefined if the topic carries no MQTT messages. */
  prefixOf(topic: TopicId): number | undefined {
    return this.#mapped.tags.get(topic);
  }

  prefixTextOf(topic: TopicId): string | undefined {
    return this.#mapped.names[this.prefixOf(topic) ?? -1];
  }

  /** The topics that a message has passed through. A retained copy is as confidential as its original. */
  holdersOf(topic: TopicId, headers: readonly RecordHeader[]): Holder[] {
    const { host, options } = this.#environment;
    const holder = (topicName: string | undefined): Holder => ({
      topicName,
      isMapped: topicName !== options.topic && topicName !== options.retainedTopic,
    });
    const own = holder(host.topics.get(topic)?.name);
    const source = own.topicName === options.retainedTopic ? headerText(headers, HEADER.source) : undefined;
    return source === undefined ? [own] : [own, ...this.#topicsWith(Number.parseInt(source, 10)).map(holder)];
  }

  /** A mirrored topic may have the same first ids as one of this cluster. If both carry MQTT messages, both count. */
  #topicsWith(firstId: number): (string | undefined)[] {
    const known = this.#byFirstId.get(firstId);
    if (known !== undefined) return known;
    const all = [...this.#environment.host.topics.all()].filter((topic) =>
      firstIdsOf(topic).some((log) => log === firstId),
    );
    const mapped = all.filter(({ settings }) => settings.mqttPrefix);
    const found = (mapped.length > 0 ? mapped : all).map(({ name }) => name);
    if (this.#byFirstId.size >= FIRST_IDS_MAX) this.#byFirstId.clear();
    this.#byFirstId.set(firstId, found.length > 0 ? found : [undefined]);
    return this.#topicsWith(firstId);
  }

  nameOf(prefix: number, key: Uint8Array | null): TopicName | null {
    return names.get(this.#mapped.names[prefix] ?? '', key);
  }

  /** Reads the topics from now on, and calls back once everything committed so far is routed. */
  follow(then: Done): void {
    const { host } = this.#environment;
    const own = host.log === RETAINED_COORDINATOR && this.retainedTopic !== undefined ? [this.retainedTopic] : [];
    this.#mapped.follow(then, own);
  }

  /** How far the topics' partitions are routed. */
  get position(): [log: PartitionId, offset: number][] {
    const { host } = this.#environment;
    const logs = this.topics.flatMap((topic) => host.topics.get(topic)?.partitions ?? []);
    return logs.map((log) => [log, host.routedTo(log) ?? 0]);
  }

  unfollowIfIdle(): void {
    if (!this.#owner.needsRecords()) for (const topic of this.topics) this.#environment.host.unfollow(topic);
  }

  /** Creates the broker's topics if necessary, and calls back once the mappings of now, or later ones, are confirmed. */
  whenReady(then: Done): void {
    if (this.#announced === this.#latest && this.#waiting.length === 0) then(null);
    else if (this.#waiting.push(then) === 1) this.#createTopics();
  }

  topicsChanged(): void {
    this.#byFirstId.clear();
    if (!this.inUse && this.#latest === '') return;
    if (this.#refresh() || !this.#mapped.isCurrent) this.#adopt();
  }

  sync({ mappings }: SyncCommand, respond: Respond): void {
    const { host } = this.#environment;
    const done: Done = (failure) => host.whenCommitted(() => respond(failure === null ? ok(null) : refusal(failure)));
    this.#refresh();
    if (mappings !== this.#latest && !this.#knows(mappings))
      done(fault('UNAVAILABLE', 'the MQTT topic mappings are changing'));
    else if (this.#owner.needsRecords()) this.follow(done);
    else done(null);
  }

  /** Mappings that have just been replaced are still known, because their topics are read during the grace period. */
  #knows(json: string): boolean {
    const [mappings, retainedTopic] = JSON.parse(json) as [Mapping[], TopicId | null];
    const { names: prefixes, tags } = this.#mapped;
    return (
      retainedTopic === (this.retainedTopic ?? null) &&
      mappings.every(({ topic, prefix }) => prefixes[tags.get(topic) ?? -1] === prefix)
    );
  }

  #adopt(): void {
    const retry: Done = (failure) =>
      void (failure?.retryable && this.#environment.host.after(10 * RETRY_MS, () => this.#adopt()));
    const announce = (): void => {
      if (this.#announced !== null || this.#waiting.length > 0) this.whenReady(retry);
    };
    if (this.#owner.needsRecords()) this.follow((failure) => (failure === null ? announce() : retry(failure)));
    else announce();
  }

  /** Reads the mappings from the catalog. Returns true if they have changed. */
  #refresh(): boolean {
    const { host, options } = this.#environment;
    const mappings: Mapping[] = [];
    this.retainedTopic = undefined;
    for (const { id: topic, name: topicName, settings } of host.topics.all()) {
      const prefix = settings.mqttPrefix ?? '';
      if (isPrefix(prefix)) mappings.push({ topic, topicName, prefix });
      else if (prefix === DEFAULT_TOPIC_MARK && topicName === options.topic)
        mappings.push({ topic, topicName, prefix: '' });
      else if (prefix === RETAINED_TOPIC_MARK && topicName === options.retainedTopic) this.retainedTopic = topic;
    }
    mappings.sort((a, b) => (a.prefix < b.prefix ? 1 : -1));
    const latest = JSON.stringify([mappings, this.retainedTopic]);
    if (latest === this.#latest) return false;
    this.#latest = latest;
    this.#mapped.update(mappings);
    return true;
  }

  #createTopics(): void {
    const { host, options, metadata } = this.#environment;
    const scaled = (preset: Partial<Topic['settings']>) => withScaledLimits(preset, metadata, host.context.shards);
    const check = (topic: Result<Topic>, mark: string | undefined): Fault | null => {
      if (!topic.ok) return topic.fault;
      if (topic.value.settings.mqttPrefix === mark) return null;
      const message = `topic ${topic.value.name} exists and was not created for MQTT; choose another name with mqtt.topic`;
      host.context.log.error({ topic: topic.value.name }, message);
      return fault('INVALID_SETTING', message);
    };
    gatherEach(
      options.presets,
      ([name, settings], done: Done) =>
        host.topics.ensure(name, 1, name === options.topic ? scaled(settings) : settings, (topic) =>
          done(check(topic, settings.mqttPrefix)),
        ),
      (failures) => (failures.some(Boolean) ? this.#finish(failures.find(Boolean) ?? null) : this.#announce()),
    );
  }

  /** A round counts even if the mappings change meanwhile, or clients would wait for as long as changes follow each other. */
  #announce(): void {
    this.#refresh();
    const { mappings } = this;
    const waitingBefore = this.#waiting.length;
    const command: SyncCommand = { op: 'sync', mappings: this.#latest };
    // With only the default topic, a coordinator reads it from its first subscription on.
    const topics = new Set([...this.topics, ...mappings.map(({ topic }) => topic)]);
    const peers = topics.size === 1 ? [RETAINED_COORDINATOR] : ALL_COORDINATORS;
    gatherEach(
      peers,
      (peer, done: Respond) => this.#environment.ask(peer, command, done),
      (results) => {
        const failure = results.find((result) => !result.ok)?.fault ?? null;
        const isLatest = command.mappings === this.#latest;
        const hasDefault = mappings.at(-1)?.prefix === '' && mappings.at(-1)?.topic === this.defaultTopic;
        if (!hasDefault || (failure !== null && !isLatest)) return this.#createTopics();
        if (failure === null) {
          this.#announced = command.mappings;
          this.confirmedMappings = mappings;
          this.#owner.announced(mappings);
        }
        this.#finish(failure, isLatest ? this.#waiting.length : waitingBefore);
      },
    );
  }

  /** Calls the first `count` callers back, and starts another round for the rest. */
  #finish(failure: Fault | null, count = this.#waiting.length): void {
    const served = this.#waiting.splice(0, count);
    const hasRest = this.#waiting.length > 0;
    for (const then of served) then(failure);
    if (hasRest) this.#createTopics();
  }
}
