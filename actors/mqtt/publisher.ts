/** The inbound messages of one connection: topic aliases, partitions, QoS 2 packet ids, and the acknowledgements owed. */

import type { PartitionIndex, TopicId } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import type { NewMessage } from '../../src/model/message.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { MqttOptions } from '../../src/model/mqtt/options.ts';
import { partitionOfClient, RETAINED_PARTITION } from '../../src/model/mqtt/partitions.ts';
import type { Publish, Version } from '../../src/protocols/mqtt/packets.ts';
import { MqttError, protocolError, REASON } from '../../src/protocols/mqtt/reasons.ts';
import { headersOf } from '../../src/protocols/mqtt/records.ts';
import type { ShardPlugins } from '../plugins/shard-plugins.ts';
import type { ClientPolicy, Destination } from './client-policy.ts';
import type { Connected } from './contract.ts';
import { hasInvalidPayload } from './handshake.ts';
import type { Entry, Pipeline } from './pipeline.ts';

const RESPONSES = ['none', 'puback', 'pubrec'] as const;
/** Average length of the aliased names of a connection, on top of one name of any length. */
const ALIAS_CHARS = 256;
const ID_BYTES = 24;
/** With this many changes of partition waiting, a connection stays in the retained partition until it has caught up. */
const FENCES_MAX = 2;

export class Publisher {
  readonly #options: MqttOptions;
  readonly #policy: ClientPolicy;
  readonly #pipeline: Pipeline;
  readonly #metadata: ShardMetadata;
  readonly #version: Version;
  /** The coordinator detects the duplicates of a persistent session, because they span connections. */
  readonly #qos2Work: 'exactlyOnce' | 'publish';
  /** QoS 2 packet ids of this connection that await their PUBREL. */
  #unreleased: Set<number> | null = null;
  #aliases: Map<number, string> | null = null;
  #aliasChars = 0;
  /** The topics that may still get messages from the client's earlier connections. */
  #unsettled: Set<TopicId> | null;
  /** Of the broker's topic: the number of partitions in use, the client's own, and the one that took the last message. */
  #partitions = 0;
  #ownPartition = RETAINED_PARTITION;
  #lastPartition: PartitionIndex | null = null;
  #isBehind = false;
  readonly #plugins: ShardPlugins | undefined;
  /** Whether QoS 0 goes through memory, as of this time. */
  #relays = false;
  #relaysAt = 0;
  /** The path of the last retained message. Before the first, an earlier connection or its will may have used the log. */
  #retainedVia: 'log' | 'relay' | null = null;
  /** The client id, once the session has a No Local subscription. */
  origin: string | null = null;

  constructor(
    options: MqttOptions,
    policy: ClientPolicy,
    pipeline: Pipeline,
    metadata: ShardMetadata,
    version: Version,
    { persistent, unsettled }: Connected,
    plugins?: ShardPlugins,
  ) {
    this.#plugins = plugins;
    this.#options = options;
    this.#policy = policy;
    this.#pipeline = pipeline;
    this.#metadata = metadata;
    this.#version = version;
    this.#unsettled = unsettled.length > 0 ? new Set(unsettled) : null;
    this.#qos2Work = persistent ? 'exactlyOnce' : 'publish';
  }

  /** Estimated memory of the aliases and packet ids. */
  get bytes(): number {
    return 2 * this.#aliasChars + ID_BYTES * ((this.#aliases?.size ?? 0) + (this.#unreleased?.size ?? 0));
  }

  /** @throws MqttError */
  publish(packet: Publish, packetBytes: number, now: number): void {
    const { qos, packetId, retain, payload } = packet;
    const given = this.#resolveAlias(packet);
    const destination = this.#policy.destination(given);
    const name = destination.ok ? destination.value.name : given;
    if (hasInvalidPayload(packet)) this.#answer(packet, packetBytes, name, REASON.payloadFormatInvalid);
    else if (qos === 2 && this.#unreleased?.has(packetId)) this.#answer(packet, packetBytes, name, REASON.success);
    else if (!destination.ok) this.#answer(packet, packetBytes, name, destination.fault);
    else {
      if (qos === 2) this.#reserve(packetId);
      const via = this.#choosePath(packet, destination.value, now);
      const message = this.#record(packet, destination.value, via !== undefined, now);
      const entry = { response: RESPONSES[qos], packetId, name, via, message, outcome: REASON.success };
      const claim = retain && via === undefined && payload.length > 0 ? name : undefined;
      this.#pipeline.add(qos === 2 ? this.#qos2Work : 'publish', entry, packetBytes, retain, claim);
    }
  }

  /** Responds without storing: to a refused message, or to a duplicate [MQTT-4.3.3-10]. */
  #answer({ qos, packetId }: Publish, packetBytes: number, name: string, outcome: Entry['outcome']): void {
    // A denied message may be the duplicate of one that an earlier connection has stored.
    const work = qos === 2 && typeof outcome !== 'number' ? this.#qos2Work : 'publish';
    const entry = { response: RESPONSES[qos], packetId, name, via: undefined, message: null, outcome };
    this.#pipeline.add(work, entry, packetBytes);
  }

  release(packetId: number): void {
    const outcome = this.forget(packetId) ? REASON.success : REASON.packetIdNotFound;
    this.#pipeline.add(this.#qos2Work, { response: 'pubcomp', packetId, message: null, outcome }, 0);
  }

  /** Makes the next PUBLISH with this id a new message [MQTT-4.3.3-9]. Returns false if the id was not in use. */
  forget(packetId: number): boolean {
    return this.#unreleased?.delete(packetId) ?? false;
  }

  /** A mapped topic, an interceptor or a schema asks for records, so its messages go through the log. */
  #choosePath({ qos, retain }: Publish, { isMapped, delayMs }: Destination, now: number): Entry['via'] {
    if (this.#options.qos0 === 'log' || isMapped || delayMs > 0) return undefined;
    if (now !== this.#relaysAt) {
      this.#relaysAt = now;
      this.#relays = !this.#plugins?.interceptCall(this.#options.topic, true);
    }
    const path = qos === 0 && this.#relays ? 'relay' : 'log';
    const previous = retain ? this.#retainedVia : path;
    if (retain) this.#retainedVia = path;
    // The last retained value must stay, whichever path it takes.
    if (path !== (previous ?? path)) this.#pipeline.addFence();
    return path === 'log' ? undefined : previous === 'relay' ? 'relay' : 'relayAfterLog';
  }

  /** Builds the record for a PUBLISH. If its partition changes, it waits for earlier publishes, to keep their order. */
  #record(
    packet: Publish,
    { topic, key, isMapped, delayMs, delegation }: Destination,
    isRelayed: boolean,
    now: number,
  ): NewMessage {
    const { payload: value, retain } = packet;
    // The client may have a No Local subscription by the time that a delayed message is due.
    const headers = headersOf(packet, now + delayMs, delayMs > 0 ? this.#policy.client : this.origin);
    if (delayMs > 0) return { topic, key, value, headers, deliverAt: Math.ceil(now + delayMs), delegation };
    if (this.#unsettled?.delete(topic))
      this.#pipeline.addCommand({ op: 'handover', client: this.#policy.client, topic }, 0);
    if (isMapped || isRelayed) return { topic, key, value, headers };
    return { topic, key, value, headers, partition: this.#choosePartition(topic, retain) };
  }

  /** A change of partition waits for the messages in flight. */
  #choosePartition(topic: TopicId, retain: boolean): PartitionIndex {
    const partitions = this.#options.firstPartitionOnly ? 1 : (this.#metadata.topic(topic)?.partitions.length ?? 1);
    if (partitions !== this.#partitions) {
      this.#partitions = partitions;
      this.#ownPartition = partitionOfClient(this.#policy.client, partitions);
    }
    this.#isBehind = this.#pipeline.fences >= FENCES_MAX || (this.#isBehind && !this.#pipeline.idle);
    const partition = retain || this.#isBehind ? RETAINED_PARTITION : this.#ownPartition;
    if (partition !== (this.#lastPartition ?? partition)) this.#pipeline.addFence();
    this.#lastPartition = partition;
    return partition;
  }

  #reserve(packetId: number): void {
    this.#unreleased ??= new Set();
    const { receiveMax } = this.#options;
    if (this.#version === 5 && this.#unreleased.size >= receiveMax)
      throw new MqttError(REASON.receiveMaximumExceeded, `more than ${receiveMax} QoS 2 messages await PUBREL`);
    this.#unreleased.add(packetId);
  }

  #resolveAlias({ topic, properties: { topicAlias } }: Publish): string {
    if (topicAlias === undefined) return topic;
    const { topicAliasesMax } = this.#options;
    if (topicAlias === 0 || topicAlias > topicAliasesMax)
      throw new MqttError(REASON.topicAliasInvalid, `Topic Alias must be 1 to ${topicAliasesMax}; it is ${topicAlias}`);
    this.#aliases ??= new Map();
    const known = this.#aliases.get(topicAlias);
    if (topic === '') {
      if (known === undefined) throw protocolError(`Topic Alias ${topicAlias} has not been set`);
      return known;
    }
    this.#aliases.set(topicAlias, topic);
    this.#aliasChars += topic.length - (known?.length ?? 0);
    const charsMax = 64 * KIB + ALIAS_CHARS * topicAliasesMax;
    if (this.#aliasChars > charsMax)
      throw new MqttError(REASON.quotaExceeded, `aliased topic names exceed ${charsMax} characters`);
    return topic;
  }
}
