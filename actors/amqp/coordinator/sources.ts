/** The topics that carry AMQP messages: one for each virtual host, and those that name an exchange. */

import { mapsExchange, VHOST_TOPIC_MARK, vhostOf } from '../../../src/model/amqp/mapping.ts';
import type { AmqpOptions } from '../../../src/model/amqp/options.ts';
import { findVhost } from '../../../src/model/amqp/vhosts.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import { id, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import type { MessageContent, NewMessage } from '../../../src/model/message.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { withScaledLimits } from '../../../src/model/topics/ordered-topics.ts';
import { encodeName } from '../../../src/protocols/amqp/names.ts';
import { copyKeysOf, HEADER } from '../../../src/protocols/amqp/properties.ts';
import { shortText } from '../../../src/protocols/amqp/wire.ts';
import { headerBytes } from '../../../src/records/properties.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';
import { MappedTopics, type Tags } from '../../queue-coordinator/mapped-topics.ts';

export interface Source {
  readonly topic: TopicId;
  readonly topicName: string;
  readonly vhost: string;
  /** Null for the topic of a virtual host, whose records name their exchange in a header. */
  readonly exchange: string | null;
  /** The topic is mapped to MQTT too, so its keys have `/` and `.` swapped. */
  readonly swapsSeparators: boolean;
}

export interface SourcesRecord {
  readonly type: 'sources';
  /** The names to which the tags refer. */
  readonly all: readonly Source[];
  readonly routed: Tags;
}

type Done = (failure: Fault | null) => void;

const UNMAPPED_GRACE_MS = 30_000;
const RETRY_MS = 1_000;
/** Part of the storage format. No topic has the id 0. */
const VACANT: Source = { topic: id(0), topicName: '', vhost: '', exchange: null, swapsSeparators: false };

const translated = ({ swapsSeparators }: Source, key: string): string =>
  swapsSeparators ? key.replace(/[./]/g, (separator) => (separator === '.' ? '/' : '.')) : key;

export const routingKeyOf = (source: Source, { key }: MessageContent): string =>
  translated(source, shortText(key) ?? '');

/** The routing key, and those in the `CC` and `BCC` headers. */
export function routingKeysOf(source: Source, message: MessageContent): string[] {
  const copies = copyKeysOf(message.headers);
  return copies.length === 0 ? [routingKeyOf(source, message)] : [routingKeyOf(source, message), ...copies];
}

export const exchangeOf = (source: Source, { headers }: MessageContent): string =>
  source.exchange ?? shortText(headerBytes(headers, HEADER.exchange)) ?? '';

/** Returns a function that builds the records for an exchange and routing key. */
export function addressedTo(target: Source, exchange: string, routingKey: string) {
  const key = routingKey === '' ? null : encodeName(translated(target, routingKey));
  const header =
    target.exchange === null && exchange !== '' ? { key: HEADER.exchange, value: Buffer.from(exchange) } : null;
  return (headers: readonly RecordHeader[], value: Uint8Array | null, partition?: PartitionIndex): NewMessage => ({
    topic: target.topic,
    partition: partition as PartitionIndex,
    key,
    value,
    headers: header === null ? headers : [...headers, header],
  });
}

export class Sources {
  readonly #host: ExtensionHost;
  readonly #metadata: ShardMetadata;
  readonly #options: AmqpOptions;
  readonly #serves: (vhost: string) => boolean;
  readonly #mapped: MappedTopics<Source, Source>;
  /** The virtual hosts whose topic is known to take the largest message. */
  readonly #roomy = new Set<string>();

  /**
   * @param serves whether this is a coordinator of the virtual host.
   * @param changed called when the routed topics have changed.
   */
  constructor(
    host: ExtensionHost,
    metadata: ShardMetadata,
    options: AmqpOptions,
    serves: (vhost: string) => boolean,
    changed: () => void,
  ) {
    this.#host = host;
    this.#metadata = metadata;
    this.#options = options;
    this.#serves = serves;
    this.#mapped = new MappedTopics<Source, Source>(host, {
      protocol: 'amqp',
      graceMs: UNMAPPED_GRACE_MS,
      vacant: VACANT,
      nameOf: (source) => source,
      indexIn: (tag) => tag,
      mayHold: ({ ref }, { vhost }) => 'scope' in ref && ref.scope === vhost,
      mayReturn: ({ vhost }) => findVhost(options, metadata.documents, vhost)?.deleting === false,
      needsRecords: () => true,
      hasReceivers: ({ vhost }) => this.followed(vhost).length > 0,
      propose: (all, routed) => host.propose({ type: 'sources', all, routed } satisfies SourcesRecord),
      changed,
    });
  }

  /** The sources to which publishers write. */
  get current(): readonly Source[] {
    return this.#mapped.current;
  }

  apply({ all, routed }: SourcesRecord): void {
    this.#mapped.apply(all, routed);
  }

  snapshot(): SourcesRecord[] {
    const { names: all, tags } = this.#mapped;
    return all.length === 0 ? [] : [{ type: 'sources', all, routed: [...tags] }];
  }

  /** Undefined if the topic carries no AMQP messages. */
  tagOf(topic: TopicId): number | undefined {
    return this.#mapped.tags.get(topic);
  }

  /** The topics of a virtual host that are routed. */
  followed(vhost: string): TopicId[] {
    const topics: TopicId[] = [];
    for (const [topic, tag] of this.#mapped.tags) if (this.get(tag).vhost === vhost) topics.push(topic);
    return topics;
  }

  get(tag: number): Source {
    return this.#mapped.names[tag] as Source;
  }

  latestOf(topic: TopicId): Source {
    const { names, tags } = this.#mapped;
    return names[tags.get(topic) ?? names.findLastIndex((source) => source.topic === topic)] as Source;
  }

  /** The virtual hosts that have a routed topic. */
  get vhosts(): Set<string> {
    return new Set([...this.#mapped.tags.values()].map((tag) => this.get(tag).vhost));
  }

  forget(vhost: string): void {
    this.#roomy.delete(vhost);
  }

  /** Where the messages of an exchange are stored. */
  targetOf(vhost: string, exchange: string | null): Source | undefined {
    for (const source of this.current) if (source.exchange === exchange && source.vhost === vhost) return source;
    return exchange === null ? undefined : this.targetOf(vhost, null);
  }

  /** The virtual host's own topic in this node's catalog, even if it is not followed yet. */
  ownTopicOf(vhost: string): TopicId | undefined {
    return this.#host.topics.get(this.#options.topicOf(vhost)[0])?.id;
  }

  isReady(vhost: string): boolean {
    return this.#mapped.isCurrent && this.targetOf(vhost, null) !== undefined;
  }

  /** Creates the virtual host's topic if necessary, and calls back once the topics that are mapped now are read. */
  whenReady(vhost: string, then: Done): void {
    if (this.isReady(vhost)) return void then(null);
    const [name, preset] = this.#options.topicOf(vhost);
    const settings = withScaledLimits(preset, this.#metadata, this.#host.context.shards);
    // A new virtual host may reach this node's metadata a moment after that of the client's node.
    if (findVhost(this.#options, this.#metadata.documents, vhost)?.deleting !== false)
      then(
        fault(
          'UNAVAILABLE',
          `node ${this.#host.context.node} has no vhost '${vhost}'; amqp.vhosts must be the same on all nodes`,
        ),
      );
    else
      this.#host.topics.ensure(name, 1, settings, (topic) => {
        if (!topic.ok) return then(topic.fault);
        this.#refresh();
        if (this.#mapped.latest.some((source) => source.vhost === vhost && source.exchange === null))
          return this.#mapped.follow((failure) => {
            if (failure !== null) then(failure);
            else if (this.ownTopicOf(vhost) !== topic.value.id)
              then(fault('UNKNOWN_TOPIC', `topic ${name} was deleted`));
            else if (this.targetOf(vhost, null)?.topic === topic.value.id) then(null);
            else this.whenReady(vhost, then);
          });
        const message = `topic ${name} exists and was not created for AMQP; choose another name with amqp.topic`;
        this.#host.context.log.error({ topic: name }, message);
        then(fault('INVALID_SETTING', message));
      });
  }

  /** Raises the `batchBytesMax` of a topic that was created before `amqp.messageBytesMax` was raised. */
  whenRoomy(vhost: string, then: Done): void {
    const { topics } = this.#host;
    const [name, { batchBytesMax = 0 }] = this.#options.topicOf(vhost);
    const isSmaller = (topics.get(name)?.settings.batchBytesMax ?? batchBytesMax) < batchBytesMax;
    if (!this.#options.raisesTopics || !isSmaller || this.#roomy.has(vhost)) then(null);
    else
      topics.alter(name, { batchBytesMax }, (topic) => {
        if (topic.ok) this.#roomy.add(vhost);
        then(topic.ok ? null : topic.fault);
      });
  }

  /** Dead letters may be due before the first barrier has passed. */
  loaded(): void {
    this.#mapped.current = [...this.#mapped.tags.values()].map((tag) => this.get(tag)).reverse();
    this.topicsChanged();
  }

  topicsChanged(): void {
    if (this.#mapped.names.length === 0) return;
    this.#refresh();
    if (!this.#mapped.isCurrent)
      this.#mapped.follow((failure) => failure && this.#host.after(RETRY_MS, () => this.topicsChanged()));
  }

  #refresh(): void {
    const sources: Source[] = [];
    for (const { id: topic, name: topicName, settings } of this.#host.topics.all()) {
      const { amqpExchange, mqttPrefix } = settings;
      const vhost = vhostOf(settings);
      if (!amqpExchange || !this.#serves(vhost)) continue;
      if (mapsExchange(settings) || topicName === this.#options.topicOf(vhost)[0])
        sources.push({
          topic,
          topicName,
          vhost,
          exchange: amqpExchange === VHOST_TOPIC_MARK ? null : amqpExchange,
          swapsSeparators: !!mqttPrefix,
        });
    }
    this.#mapped.update(sources);
  }
}
