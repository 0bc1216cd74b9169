/** The broker of `testPlugin`: answers a plugin's requests from memory, and records what it publishes and sends. */

import { deserialize } from 'node:v8';
import type { BatcherRequest } from '../../actors/batcher/contract.ts';
import type { CatalogRequest } from '../../actors/catalog/contract.ts';
import type { MetadataRequest } from '../../actors/metadata-cache/contract.ts';
import type { PartitionRequest } from '../../actors/partition/contract.ts';
import type { PluginGatewayRequest } from '../../actors/plugins/contract.ts';
import type { Address, Message } from '../../runtime/actor.ts';
import { writeInt64 } from '../base/bytes.ts';
import type { ReceivedMessage } from '../client/received-message.ts';
import { admit } from '../core/delivery/admission.ts';
import { isInbox } from '../model/components/keyed-actors.ts';
import { type Fault, fault, ok } from '../model/faults.ts';
import { id, type Offset, type PartitionId, type TopicId } from '../model/ids.ts';
import type { NewMessage, PublishOutcome } from '../model/message.ts';
import type { DocumentWrite, MetadataDocument } from '../model/metadata/documents.ts';
import { nativeSettings, QUEUE_DOCUMENTS } from '../model/queues/named-queue.ts';
import { TOPIC_DEFAULTS, type Topic, type TopicSettings } from '../model/topics/topic.ts';
import type { Ask } from '../plugins/broker.ts';
import type { ActorAddress } from '../plugins/index.ts';
import type { JobSetup } from '../plugins/job-setup.ts';
import { buildBatch, messageAt, runsOf } from '../plugins/worker/records.ts';
import type { RequestOf } from '../requests/request.ts';
import type { Validate } from '../schemas/formats/format.ts';

/** The only request to a group's coordinator: that for its committed offsets. */
type OffsetsRequest = { readonly type: 'ask'; readonly ask: RequestOf<'committed'> };
type Request =
  | OffsetsRequest
  | BatcherRequest
  | CatalogRequest
  | MetadataRequest
  | PartitionRequest
  | PluginGatewayRequest
  | JobSetup
  | { readonly type: 'queueRequest' };

const READ_MESSAGES_MAX = 1_000;

export class MemoryBroker {
  readonly sent: { readonly to: ActorAddress; readonly message: unknown }[] = [];
  readonly published: ReceivedMessage[] = [];
  /** Those that the plugin has committed. */
  readonly offsets = new Map<PartitionId, Offset>();
  /** The checks of values, by topic. */
  readonly schemas = new Map<string, Validate>();
  readonly #partitions: number;
  readonly #now: () => number;
  readonly #topics = new Map<string, Topic>();
  readonly #logs: ReceivedMessage[][] = [];
  readonly #documents = new Map<string, Map<string, MetadataDocument>>();
  #version = 0;

  constructor(partitions: number, now: () => number) {
    this.#partitions = partitions;
    this.#now = now;
  }

  get topics(): Topic[] {
    return [...this.#topics.values()];
  }

  log(partition: PartitionId): readonly ReceivedMessage[] {
    return this.#logs[partition] ?? [];
  }

  documents(namespace: string): MetadataDocument[] {
    return [...(this.#documents.get(namespace)?.values() ?? [])];
  }

  /** Creates a missing topic. */
  topic(name: string, count = this.#partitions, settings: Partial<TopicSettings> = {}): Topic {
    const topic = this.#topics.get(name) ?? {
      id: id<TopicId>(this.#topics.size),
      name,
      createdAt: id(this.#now()),
      partitions: Array.from({ length: count }, () => id<PartitionId>(this.#logs.push([]) - 1)),
      settings: { ...TOPIC_DEFAULTS, ...settings },
      version: 0,
    };
    this.#topics.set(name, topic);
    return topic;
  }

  /** Creates a job queue with the default settings. */
  setUpJobs(name: string): object {
    const json = JSON.stringify({ settings: { ...nativeSettings(name, { jobs: true }), jobs: true } });
    this.topic(name, 1);
    return this.#write(QUEUE_DOCUMENTS, [{ key: name, json }]);
  }

  schemaFault({ topic, value }: NewMessage): Fault | null {
    const problem = value && this.schemas.get((this.topics[topic] as Topic).name)?.(Buffer.from(value), false);
    return problem ? fault('REJECTED_RECORD', `the value does not match the topic's schema: ${problem}`) : null;
  }

  append(message: NewMessage): ReceivedMessage | Fault {
    const topic = this.topics[message.topic] as Topic;
    const admitted = this.schemaFault(message) ?? admit(message, topic, this.#now(), 0);
    if ('code' in admitted) return admitted;
    const log = this.#logs[admitted.log] as ReceivedMessage[];
    const { partition, timestamp } = admitted;
    const stored = messageAt({ ...message, offset: log.length, timestamp }, topic.name, partition);
    log.push(stored);
    return stored;
  }

  publish(message: NewMessage): PublishOutcome {
    const stored = this.append(message);
    if ('code' in stored) return { fault: stored };
    this.published.push(stored);
    return { partition: id(stored.partition), offset: id(stored.offset) };
  }

  readonly ask: Ask = async (to, request) => this.#answer(to, request as Request) as Message;

  #answer({ node, name: actor }: Address, request: Request): object {
    switch (request.type) {
      case 'resolve': {
        const name = String(request.topic);
        // The actors of other plugins are not part of a test, and count as started.
        const isOthersInbox = isInbox(name) && [...this.#topics.keys()].some(isInbox);
        if (request.create || isOthersInbox || this.#topics.has(name))
          return { type: 'resolved', topic: this.topic(name) };
        return { type: 'refused', fault: fault('UNKNOWN_TOPIC', `topic ${name} does not exist`) };
      }
      case 'list':
        return { type: 'topics', topics: this.topics };
      case 'ask': {
        const logs = request.ask.places?.map(({ topic, partition }) => this.topics[topic]?.partitions[partition]);
        return {
          type: 'reply',
          reply: { parts: logs?.map((log) => ({ offset: this.offsets.get(log as PartitionId) ?? -1 })) },
        };
      }
      case 'alter':
      case 'create':
        return { type: 'changed', topic: this.topic(request.name, request.partitions, request.settings) };
      case 'setUpJobs':
        return this.setUpJobs(request.name);
      case 'publish':
        if (request.interceptOnly) return { type: 'intercepted', results: request.messages.map(this.#check) };
        return { type: 'published', outcomes: request.messages.map((message) => this.publish(message)) };
      case 'readDocuments': {
        const version = this.#documents.has(request.namespace) ? this.#version : 0;
        return { type: 'documents', version, documents: this.documents(request.namespace) };
      }
      case 'writeDocuments':
        return this.#write(request.namespace, request.writes);
      case 'read':
        return { type: 'records', ...this.#read(id(Number(actor.split('/')[1])), request) };
      case 'confirm':
      case 'find':
        return {
          type: 'found',
          offset: 'at' in request && request.at === 'begin' ? 0 : this.log(id(Number(actor.split('/')[1]))).length,
        };
      // Declares the queue that tracks dead letters for retention, which a test does not have.
      case 'queueRequest':
        return { type: 'queueReply', reply: {} };
      case 'findLeader':
        return { type: 'pluginResult', result: ok(node) };
      case 'leads':
        return { type: 'pluginResult', result: ok(true) };
      case 'checkedTopics':
        return { type: 'pluginResult', result: ok([...this.schemas.keys()]) };
      case 'checkLogs':
      case 'denyActors':
      case 'findGuards':
        return { type: 'pluginResult', result: ok([]) };
      case 'clusterId':
        return { type: 'pluginResult', result: ok('test') };
      case 'liveNodes':
        return { type: 'pluginResult', result: ok([node]) };
      case 'pluginCall': {
        const { plugin, actor } = request.call as Extract<typeof request.call, { kind: 'deliver' }>;
        const [message] = deserialize(request.payload as Uint8Array);
        this.sent.push({ to: { plugin, node, ...(actor && { actor }) }, message });
        return { type: 'pluginResult', result: ok('sent') };
      }
      default:
        throw new Error(`testPlugin has no answer to ${request.type}`);
    }
  }

  readonly #check = (message: NewMessage): object => {
    const refusal = this.schemaFault(message);
    return refusal ? { ok: false, fault: refusal } : ok(message);
  };

  #read(partition: PartitionId, { offset, bytesMax }: Extract<PartitionRequest, { type: 'read' }>): object {
    const [run = []] = runsOf(this.log(partition).slice(offset, offset + READ_MESSAGES_MAX), bytesMax);
    if (run.length === 0) return { bytes: new Uint8Array(0), next: offset };
    const bytes = buildBatch(run, { producerId: id(0), producerEpoch: id(0), baseSequence: 0 });
    writeInt64(bytes, 0, offset);
    return { bytes, next: offset + run.length };
  }

  #write(namespace: string, writes: readonly DocumentWrite[]): object {
    const documents = this.#documents.get(namespace) ?? new Map<string, MetadataDocument>();
    const versionOf = (key: string): number => documents.get(key)?.version ?? 0;
    if (writes.some(({ key, ifVersion = versionOf(key) }) => ifVersion !== versionOf(key)))
      return { type: 'refused', fault: fault('VERSION_CONFLICT', 'the document has changed') };
    const version = ++this.#version;
    for (const { key, json } of writes)
      if (json === null) documents.delete(key);
      else documents.set(key, { key, json, version });
    this.#documents.set(namespace, documents);
    return { type: 'documentsWritten', version };
  }
}
