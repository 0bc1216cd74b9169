/** The broker as one logged-in user may use it. */

import { delegationOf, denyIndirect, onGroupTopic } from '../../src/core/access/indirect.ts';
import {
  type Action,
  CLUSTER,
  type Delegation,
  type Principal,
  type ResourceType,
  type Right,
} from '../../src/model/access/access.ts';
import type { Cause } from '../../src/model/activity/refusals.ts';
import type { Fault, Result } from '../../src/model/faults.ts';
import { id, type TopicId } from '../../src/model/ids.ts';
import type { NewMessage, PublishOutcome } from '../../src/model/message.ts';
import { ENVELOPE_BYTES } from '../../src/model/rocketmq/options.ts';
import type { Topic, TopicSettings } from '../../src/model/topics/topic.ts';
import { errorOf, invalid, RocketmqError, unwrap } from '../../src/protocols/rocketmq/errors.ts';
import { groupOfRetryTopic, TEMPLATE_TOPIC } from '../../src/protocols/rocketmq/names.ts';
import type { ControlRequest, ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import type { Denials } from '../batcher/contract.ts';
import { countRefusals } from '../connection/uses.ts';
import { type Task, wait } from '../messaging/task.ts';
import { guardRequest } from '../requests/request-guard.ts';
import { attempt } from './outcomes.ts';
import { remember, replyOf, type Session } from './session.ts';

/** The queue count of auto-created topics, which is also the default that clients ask for. */
export const DEFAULT_QUEUES = 4;
/** How often, and how long, to wait for a topic that another client has just created to reach this shard. */
const LOOKUP_RETRIES = 10;
const LOOKUP_RETRY_MS = 50;

export function queueOf(topic: Topic, queueId: number, count = topic.partitions.length): TopicIdPartition {
  if (queueId < 0 || queueId >= count) throw invalid(`queueId is ${queueId}; topic ${topic.name} has ${count} queues`);
  return { topic: topic.id, partition: id(queueId) };
}

export const queuesOf = (topic: Topic): TopicIdPartition[] => topic.partitions.map((_, index) => queueOf(topic, index));

export const topicDeleted = ({ name }: Topic): RocketmqError =>
  new RocketmqError('unknownTopic', `topic ${name} was deleted`);

/** As in RocketMQ, the members of a group may use its retry topic. */
export function rightsOf(action: Action, type: ResourceType, name: string): Right[] {
  const group = type === 'topic' ? groupOfRetryTopic(name) : null;
  return group === null ? [{ action, type, name }] : onGroupTopic(action, group, name);
}

export class Caller {
  readonly session: Session;
  readonly principal: Principal;

  constructor(session: Session, principal: Principal) {
    this.session = session;
    this.principal = principal;
  }

  get now(): number {
    return this.session.connection.context.now();
  }

  /** Executes an internal request, subject to the table of rights. */
  call<R extends ControlRequest>(request: R): Task<ReplyOf<R['call']>> {
    const { connection } = this.session;
    const { security, activity } = connection.services;
    return replyOf<R>((done) => {
      const counted: typeof done = (reply, holds) => {
        if (activity && reply) countRefusals(activity, this.principal.user, 'rocketmq', request, reply);
        done(reply, holds);
      };
      guardRequest(security, this.principal, request, counted, (allowed, then) => connection.request(allowed, then));
    });
  }

  /** Counts a refusal. Every producer keeps asking for the template topic, whether or not it needs it. */
  refused(topic: string, cause: Cause): void {
    if (topic !== TEMPLATE_TOPIC)
      this.session.connection.services.activity?.refused(this.principal.user, 'rocketmq', topic, cause);
  }

  /** @param rights those that were checked, and that the messages still need after a wait. */
  *publish(messages: readonly NewMessage[], rights: readonly Right[]): Task<readonly PublishOutcome[]> {
    const denials = (): Denials => this.denials(messages, rights);
    const { user } = this.principal;
    const outcomes = yield* wait<readonly PublishOutcome[]>((published) =>
      this.session.enqueue({ messages, user, published, denials }),
    );
    this.session.connection.services.activity?.published(user, 'rocketmq', messages, outcomes);
    return outcomes;
  }

  denials({ length }: readonly NewMessage[], rights: readonly Right[]): Denials {
    return new Array(length).fill(denyIndirect(this.session.security, this.principal, rights));
  }

  may(action: Action, type: ResourceType, name: string): boolean {
    return this.#denial(action, type, name) === null;
  }

  require(action: Action, type: ResourceType, name: string): void {
    this.requireAll(rightsOf(action, type, name));
  }

  requireCluster(action: Action): void {
    this.require(action, 'cluster', CLUSTER.name);
  }

  /** Checks the right to make an administrative change, and records the attempt in the audit log. */
  requireAudited(operation: string, action: Action, type: ResourceType, name: string): void {
    this.session.security.audit(this.principal, {
      operation,
      resource: { type, name },
      error: this.#denial(action, type, name)?.code,
    });
    this.require(action, type, name);
  }

  /** @param queues creates a missing topic with this many queues, if auto-creation is on. */
  *topic(name: string, action: Action, queues?: number): Task<Topic> {
    this.require(action, 'topic', name);
    const known = this.knownTopic(name);
    if (known !== undefined) return known;
    const found = yield* this.lookUp(name);
    this.require(action, 'topic', name);
    if (found.ok || found.fault.code !== 'UNKNOWN_TOPIC') return unwrap(found);
    const isOwnRetryTopic = groupOfRetryTopic(name) !== null && this.may('read', 'topic', name);
    const count = isOwnRetryTopic ? 1 : this.session.options.autoCreate ? queues : undefined;
    // With auto-creation, a producer asks for the route of a new topic before its first message creates it.
    if (count === undefined && (action !== 'describe' || !this.session.options.autoCreate))
      this.refused(name, found.fault);
    if (count === undefined) throw errorOf(found.fault);
    if (!isOwnRetryTopic && !this.may('create', 'cluster', CLUSTER.name)) this.require('create', 'topic', name);
    const created = yield* this.#create(name, count);
    this.require(action, 'topic', name);
    return created;
  }

  /** True also if another topic has its name by now. */
  isDeleted(topic: Topic): boolean {
    return this.session.connection.requestContext.metadata.topic(topic.id) === undefined;
  }

  /** Repeats the checks of {@link Caller.topic} after a wait. */
  requireTopic(action: Action, topic: Topic): void {
    this.require(action, 'topic', topic.name);
    if (this.isDeleted(topic)) throw topicDeleted(topic);
  }

  /** The topic, if this connection has looked it up before. Checks no rights. */
  knownTopic(name: string | TopicId): Topic | undefined {
    const { topicIds, connection } = this.session;
    const topicId = typeof name === 'string' ? topicIds.get(name) : name;
    return topicId === undefined ? undefined : connection.requestContext.topics.known(topicId);
  }

  /** Checks no rights. */
  *lookUp(name: string | TopicId): Task<Result<Topic>> {
    const { topicIds, connection } = this.session;
    const { topics } = connection.requestContext;
    const known = this.knownTopic(name);
    if (known !== undefined) return { ok: true, value: known };
    const found = yield* wait<Result<Topic>>((then) => topics.byName(name, false, then));
    if (found.ok) remember(topicIds, found.value.name, found.value.id);
    return found;
  }

  /** Finds or creates a group's retry or dead-letter topic, for a user who has `rights`. */
  *groupTopic(name: string, rights: readonly Right[]): Task<Topic> {
    const found = yield* this.lookUp(name);
    this.requireAll(rights);
    if (found.ok) return found.value;
    const created = yield* this.#create(name, 1);
    this.requireAll(rights);
    return created;
  }

  *#create(name: string, queues: number): Task<Topic> {
    const created = yield* attempt(this.session.call(this.creation(name, queues)));
    if (!(created instanceof RocketmqError)) return created.topic;
    for (let retries = 0; retries < LOOKUP_RETRIES; retries++) {
      const found = yield* this.lookUp(name);
      if (found.ok) return found.value;
      yield* this.session.sleep(LOOKUP_RETRY_MS);
    }
    throw created;
  }

  creation(name: string, partitions: number, settings: Partial<TopicSettings> = {}): RequestOf<'createTopic'> {
    const batchBytesMax = this.session.options.bodyBytesMax + ENVELOPE_BYTES;
    return {
      call: 'createTopic',
      name,
      partitions,
      settings: { batchBytesMax, keyIndex: true, ...settings },
      principal: this.principal,
    };
  }

  /** Records the user in a delayed message. */
  delegation(rights: readonly Right[]): Delegation | undefined {
    return delegationOf(this.session.security, this.principal, rights);
  }

  requireAll(rights: readonly Right[]): void {
    const denial = denyIndirect(this.session.security, this.principal, rights);
    if (denial === null) return;
    this.session.connection.services.meter?.failed(denial);
    this.refused(rights.find(({ type }) => type === 'topic')?.name ?? '', denial);
    throw errorOf(denial);
  }

  #denial(action: Action, type: ResourceType, name: string): Fault | null {
    return denyIndirect(this.session.security, this.principal, rightsOf(action, type, name));
  }
}
