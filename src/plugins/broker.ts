/** Requests from the plugin host and its workers to the broker's actors. A refusal is thrown as a CallboardError. */

import { setTimeout } from 'node:timers/promises';
import { type CatalogResponse, catalogAddress } from '../../actors/catalog/contract.ts';
import { coordinatorAddress, type GroupRequest } from '../../actors/coordinator/contract.ts';
import { type MetadataResponse, metadataCacheAddress } from '../../actors/metadata-cache/contract.ts';
import { RETAINED_SCOPE, START_MQTT } from '../../actors/mqtt/contract.ts';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../../actors/partition/contract.ts';
import { type PluginGatewayRequest, type PluginResult, pluginGatewayAddress } from '../../actors/plugins/contract.ts';
import { queueCoordinatorAddress } from '../../actors/queue-coordinator/contract.ts';
import type { TransactionsCall, TransactionsReply } from '../../actors/transactions/contract.ts';
import type { Address, Message } from '../../runtime/actor.ts';
import type { Refused } from '../../runtime/ask.ts';
import { brokerNow } from '../../runtime/platform/broker-now.ts';
import { CallboardError } from '../client/errors.ts';
import { coordinatorOf } from '../core/group/hash.ts';
import type { Join, Writer } from '../core/transaction/decide.ts';
import { mayBeOwned } from '../model/components/components.ts';
import { type Fault, fault, isFaultCode } from '../model/faults.ts';
import type { NodeId, Offset, PartitionId, PartitionIndex } from '../model/ids.ts';
import type { DocumentWrite, MetadataDocument } from '../model/metadata/documents.ts';
import type { DocumentNamespace } from '../model/metadata/state-kinds.ts';
import { QUEUE_DOCUMENTS, type QueueDefinition } from '../model/queues/named-queue.ts';
import { coordinatorOfPartition, coordinatorOfScope } from '../model/queues/queue.ts';
import type { Topic, TopicSettings } from '../model/topics/topic.ts';
import { type ConfigTextChange, checkName } from '../model/topics/topic.ts';
import type { ReplyOf } from '../requests/request.ts';

export type Ask = (to: Address, message: Message, timeoutMs?: number) => Promise<Message>;

/** The bridge actor numbers the requests. */
type Unnumbered<Request> = Request extends unknown ? Omit<Request, 'request'> : never;
type Undated<Call> = Call extends unknown ? Omit<Call, 'openedAt'> : never;
type OfType<Union, Type> = Extract<Union, { readonly type: Type }>;

/** Long polls end before a request's 30 s timeout. */
export const LONG_POLL_MS = 20_000;

const EXISTS_RETRY_MS = 50;
const EXISTS_ATTEMPTS_MAX = 40;

export const faultOf = (error: unknown): Fault =>
  error instanceof CallboardError && isFaultCode(error.code)
    ? { ...fault(error.code, error.message), hint: error.hint }
    : fault('INTERNAL', String(error));

export class Broker {
  readonly node: NodeId;
  readonly #ask: Ask;
  readonly #isStandalone: boolean;
  readonly #tracked = new Set<PartitionId>();
  #queues = { version: -1, documents: [] as readonly MetadataDocument[] };
  #hasStartedMqtt = false;
  #mayLogCommits = false;

  constructor(node: NodeId, ask: Ask, isStandalone = false) {
    this.#isStandalone = isStandalone;
    this.node = node;
    this.#ask = ask;
  }

  async ask<Request extends Message, Response>(
    to: Address<Request>,
    message: NoInfer<Unnumbered<Request>>,
  ): Promise<Response> {
    const response = await this.#ask(to as Address, message as Message);
    if (response.type === 'refused') throw CallboardError.from((response as Refused).fault);
    return response as Response;
  }

  async gateway<T>(message: Unnumbered<PluginGatewayRequest>, node = this.node): Promise<T> {
    const { result }: PluginResult<T> = await this.ask(pluginGatewayAddress(node), message);
    if (!result.ok) throw CallboardError.from(result.fault);
    return result.value;
  }

  leaderOf(partition: PartitionId): Promise<NodeId> {
    return this.#isStandalone ? Promise.resolve(this.node) : this.gateway({ type: 'findLeader', partition });
  }

  async partition<Type extends PartitionResponse['type']>(
    id: PartitionId,
    message: Unnumbered<PartitionRequest>,
  ): Promise<OfType<PartitionResponse, Type>> {
    return this.ask(partitionAddress(await this.leaderOf(id), id), message);
  }

  async offsetAt(id: PartitionId, at: OfType<PartitionRequest, 'find'>['at']): Promise<Offset> {
    return (await this.partition<'found'>(id, { type: 'find', at })).offset;
  }

  /** Includes open transactions, behind which committed messages may wait. A quorum confirms it, because a new leader's may lag. */
  async confirmedEnd(id: PartitionId): Promise<Offset> {
    return (await this.partition<'found'>(id, { type: 'confirm', barrier: true })).offset;
  }

  /** Makes retention wait for a topic's dead letters, also after the component has given that topic up. */
  async trackDeadLetters({ id, name, partitions }: Topic): Promise<void> {
    for (const [index, partition] of partitions.entries()) {
      if (this.#tracked.has(partition)) continue;
      const log = coordinatorOfPartition(partition);
      const queue = { name, topic: id, partition: index as PartitionIndex };
      await this.ask(queueCoordinatorAddress(await this.leaderOf(log), log), {
        type: 'queueRequest',
        ask: { call: 'declareQueue', queue },
      });
      this.#tracked.add(partition);
    }
  }

  async group<Request extends GroupRequest & { group: string }>(ask: Request): Promise<ReplyOf<Request['call']>> {
    const log = coordinatorOf(ask.group) as PartitionId;
    const to = coordinatorAddress(await this.leaderOf(log), log);
    const request = { type: 'ask', client: ask.group, host: '', openedAt: brokerNow(), ask } as const;
    const { reply }: { reply: ReplyOf<Request['call']> } = await this.ask(to, request);
    return reply;
  }

  /** Opens a transactional id or ends its transaction, and returns the identity for the next transaction. */
  async transact(
    call: Undated<Extract<TransactionsCall, { call: 'open' | 'end' }>>,
  ): Promise<{ writer: Writer; ends?: readonly number[] | undefined }> {
    const ask = { ...call, openedAt: brokerNow() };
    const { producer, epoch, ends } = await this.gateway<Extract<TransactionsReply, { call: 'end' }>>({
      type: 'transact',
      ask,
    });
    return { writer: { producer, epoch }, ends };
  }

  async join(join: Omit<Join, 'groups' | 'verify'>): Promise<void> {
    await this.gateway({ type: 'transact', ask: { call: 'join', ...join, groups: [], verify: false } });
  }

  async mayLogCommits(): Promise<boolean> {
    this.#mayLogCommits ||= await this.gateway<boolean>({ type: 'mayLogCommits' });
    return this.#mayLogCommits;
  }

  /** @param create creates a missing topic if the node allows auto-creation. */
  async topic(name: string, create = true): Promise<Topic> {
    const request = { type: 'resolve', topic: name, create } as const;
    const { topic }: OfType<MetadataResponse, 'resolved'> = await this.ask(metadataCacheAddress(this.node, 0), request);
    if (create && topic.settings.mqttPrefix && topic.mirror === undefined) await this.#startMqtt();
    return topic;
  }

  /** A plugin may write a retained message before any MQTT client has connected. */
  async #startMqtt(): Promise<void> {
    if (this.#hasStartedMqtt) return;
    const log = coordinatorOfScope(RETAINED_SCOPE);
    const to = queueCoordinatorAddress(await this.leaderOf(log), log);
    // If MQTT cannot run at all, its coordinator has logged why.
    await this.ask(to, { type: 'queueRequest', ask: START_MQTT }).catch(
      (error) => faultOf(error).retryable && Promise.reject(error),
    );
    this.#hasStartedMqtt = true;
  }

  async topics(): Promise<readonly Topic[]> {
    const response: OfType<MetadataResponse, 'topics'> = await this.ask(metadataCacheAddress(this.node, 0), {
      type: 'list',
    });
    return response.topics;
  }

  /** Creates or widens a topic that a plugin needs for itself, also if the node allows no auto-creation. */
  async ensureTopic(
    name: string,
    partitions: number,
    settings: Partial<TopicSettings>,
    configText: ConfigTextChange = {},
  ): Promise<Topic> {
    const catalog = catalogAddress(this.node);
    // An administrator has deployed the code that needs these partitions.
    const exempt = { ignoresAppLimit: mayBeOwned(name) };
    const found = await this.findTopic(name);
    const isMarked = Object.keys(configText).every((key) => found?.configText?.[key] !== undefined);
    if (found !== null && found.partitions.length >= partitions && isMarked) return found;
    try {
      const { topic }: OfType<CatalogResponse, 'changed'> = await (found === null
        ? this.ask(catalog, { type: 'create', name, partitions, settings, configText, onDemand: false, ...exempt })
        : this.ask(catalog, {
            type: 'alter',
            name,
            partitions: Math.max(partitions, found.partitions.length),
            settings: {},
            configText,
          }));
      return topic;
    } catch (error) {
      // Another partition's consumer may have been first, and this node may not know its topic yet.
      const attemptsMax = found !== null || faultOf(error).code === 'TOPIC_EXISTS' ? EXISTS_ATTEMPTS_MAX : 1;
      for (let attempt = 1; ; attempt++) {
        const topic = await this.findTopic(name);
        if (topic !== null && topic.partitions.length >= partitions) return topic;
        if (attempt === attemptsMax) throw error;
        await setTimeout(EXISTS_RETRY_MS);
      }
    }
  }

  async alterTopic({ name, partitions }: Topic, settings: Partial<TopicSettings>): Promise<void> {
    await this.ask(catalogAddress(this.node), {
      type: 'alter',
      name,
      partitions: partitions.length,
      settings,
      byOwner: true,
    });
  }

  /** Adds partitions to a topic of keyed actors. It is refused if the topic has gained some in the meantime. */
  async growOwnTopic({ name, partitions: { length: growsFrom } }: Topic, partitions: number): Promise<void> {
    const change = { type: 'alter', name, partitions, settings: {}, byOwner: true, growsFrom } as const;
    const exempt = { ...change, ignoresAppLimit: true };
    await this.ask(catalogAddress(this.node), exempt);
  }

  /** Null if no topic has the name, or none can have it. */
  findTopic(name: string): Promise<Topic | null> {
    if (!checkName('topic', name).ok) return Promise.resolve(null);
    return this.topic(name, false).catch((error) =>
      faultOf(error).code === 'UNKNOWN_TOPIC' ? null : Promise.reject(error),
    );
  }

  /** @param waitMs how long to wait for a change of the queues, if there was none since the last call. */
  async findQueue(name: string, waitMs = 0): Promise<QueueDefinition | undefined> {
    const latest = await this.readDocuments(QUEUE_DOCUMENTS, this.#queues.version, waitMs);
    if (latest.version > this.#queues.version) this.#queues = latest;
    const document = this.#queues.documents.find(({ key }) => key === name);
    return document && JSON.parse(document.json);
  }

  newProducer(): Promise<OfType<CatalogResponse, 'producer'>> {
    return this.ask(catalogAddress(this.node), { type: 'producer' });
  }

  /** Returns no documents if the namespace still has `knownVersion` after `waitMs`. */
  readDocuments(
    namespace: DocumentNamespace,
    knownVersion = -1,
    waitMs = 0,
    changesOnly?: true,
  ): Promise<OfType<MetadataResponse, 'documents'>> {
    return this.ask(metadataCacheAddress(this.node, 0), {
      type: 'readDocuments',
      namespace,
      knownVersion,
      waitMs,
      ...(changesOnly && { changesOnly }),
    });
  }

  writeDocuments(
    namespace: DocumentNamespace,
    writes: readonly DocumentWrite[],
  ): Promise<OfType<CatalogResponse, 'documentsWritten'>> {
    return this.ask(catalogAddress(this.node), { type: 'writeDocuments', namespace, writes });
  }
}
