/** Traces the messages of one request, from the state that coordinators, groups and logs have anyway. */
import type { Message } from '../../client/message.ts';
import type { ScheduledMessage } from '../../client/queue/scheduled-admin.ts';
import { CLUSTER } from '../../model/access/access.ts';
import { qualifiedName } from '../../model/amqp/mapping.ts';
import { id } from '../../model/ids.ts';
import {
  deadLetterTopicOf,
  ROCKETMQ_DEAD_LETTER_PREFIX,
  ROCKETMQ_RETRY_PREFIX,
  retryTopicOf,
} from '../../model/queues/named-queue.ts';
import {
  type CoordinatorTraces,
  oneOfStates,
  type QueueTrace,
  type Recipient,
  TRACE_COMMAND,
  TRACED_VALUE_BYTES_MAX,
  type TracedMessage,
  type Whereabouts,
} from '../../model/queues/trace.ts';
import type { ReplicaTrace } from '../../model/queues/trace-text.ts';
import { DEAD_LETTER, headerNumber, headerText } from '../../records/properties.ts';
import type { ReplyOf } from '../../requests/request.ts';
import type { Api } from '../api.ts';
import { mapConcurrently, nullIfRefused } from '../broker.ts';
import { cached } from '../lazy.ts';
import type { Session } from '../session.ts';
import { type Content, isCopy, isTwin, lastDeathOf, messageIdOf, type Search, searchCopies } from './copies.ts';

type Place = Pick<Message, 'topic' | 'partition' | 'offset' | 'timestamp'>;

export interface RecipientTrace extends Recipient, Whereabouts {
  /** The dead letter or the retry that the state is about. */
  readonly copy?: Place;
}

/** With more groups than this, only those that the latest sample has seen on the topic are described. */
const GROUPS_DESCRIBED_MAX = 200;
/** The delayed messages of a topic that are searched, by due time. */
export const SCHEDULED_SEARCHED_MAX = 10_000;
const PARTITION_MS_MAX = 2_000;

const placeOf = ({ topic, partition, offset, timestamp }: Message): Place => ({ topic, partition, offset, timestamp });

function historyOf({ headers }: Content): Pick<Whereabouts, 'deliveries' | 'error'> {
  const deliveries = headerNumber(headers, DEAD_LETTER.deliveries);
  const error = headerText(headers, DEAD_LETTER.error);
  return { ...(deliveries !== undefined && { deliveries }), ...(error !== undefined && { error }) };
}

/** Narrows an unknown state, once a complete search has found no dead letter. */
function withoutDeadLetter(trace: RecipientTrace): RecipientTrace {
  const { possible, ...rest } = trace;
  return possible ? { ...rest, ...oneOfStates(possible.filter((state) => state !== 'dead-lettered')) } : trace;
}

export class Tracer {
  readonly #api: Api;
  readonly #session: Session;
  readonly #topicNames: ReadonlySet<string>;
  readonly #topic = cached((name) => this.#session.call({ call: 'describeTopic', name }));
  readonly #group = cached((group) => this.#session.call({ call: 'describeGroup', group }).catch(nullIfRefused));
  readonly #groupsOf = cached((topic) => this.#groupNames(topic).catch(nullIfRefused));
  readonly scheduled = cached(
    async (topic): Promise<ScheduledMessage[] | null> =>
      (await this.#session.admin()).scheduled.list({ topic, limit: SCHEDULED_SEARCHED_MAX }).catch(nullIfRefused),
  );

  constructor(api: Api, session: Session, topicNames: ReadonlySet<string>) {
    this.#api = api;
    this.#session = session;
    this.#topicNames = topicNames;
  }

  /** Empty if the partition's leader does not answer. */
  async replicas({ topic: name, partition, offset }: Message): Promise<ReplicaTrace[]> {
    const { broker } = this.#api;
    const { topic, placement } = await this.#topic(name);
    const leader = placement?.[partition]?.leader;
    if (leader === undefined) return [{ node: broker.settings.node, leader: true, stored: true }];
    type Described = {
      readonly replicas?: readonly { readonly node: number; readonly stored: number; readonly inSync: boolean }[];
    };
    const described = await broker
      .ask<Described>(`partition/${topic.partitions[partition]}`, { type: 'describe' }, leader, PARTITION_MS_MAX)
      .catch(nullIfRefused);
    return (described?.replicas ?? [])
      .toSorted((a, b) => a.node - b.node)
      .map(({ node, stored, inSync }) => ({
        node,
        leader: node === leader,
        stored: stored > offset || (inSync ? false : null),
      }));
  }

  /** The recipients that the caller may see. */
  async recipients(message: Message): Promise<{ recipients: RecipientTrace[]; complete: boolean }> {
    const [{ traces, complete }, names] = await Promise.all([this.#queues(message), this.#groupsOf(message.topic)]);
    const groups = await mapConcurrently(await this.#withoutPopGroups(names ?? [], traces), this.#group);
    const found = [...groups.flatMap((group) => (group && inGroup(group, message)) ?? []), ...traces];
    const recipients = await mapConcurrently(found, (trace) => this.#follow(message, trace));
    return {
      recipients: recipients.sort((a, b) => a.kind.localeCompare(b.kind) || a.name.localeCompare(b.name)),
      complete: complete && names !== null && !groups.includes(null),
    };
  }

  /** A group of RocketMQ's POP consumers is also a queue, which knows more. Unlike other queues it has no definition. */
  async #withoutPopGroups(groups: string[], traces: readonly QueueTrace[]): Promise<string[]> {
    const queues = new Set(traces.flatMap(({ kind, name }) => (kind === 'queue' ? name : [])));
    if (!groups.some((name) => queues.has(name))) return groups;
    const { definitions } = await this.#session.call({ call: 'queueDefinitions' });
    for (const { name, kind } of definitions) if (kind !== 'unused') queues.delete(name);
    return groups.filter((name) => !queues.has(name));
  }

  async #groupNames(topic: string): Promise<string[]> {
    const names = (await this.#session.call({ call: 'groups' })).groups.map(({ group }) => group);
    if (names.length <= GROUPS_DESCRIBED_MAX) return names;
    const { groups } = await this.#api.core.sampler.snapshot();
    const elsewhere = new Set(
      groups?.flatMap(({ group, topics }) => (topics?.every((lag) => lag.topic !== topic) ? group : [])),
    );
    return names.filter((name) => !elsewhere.has(name));
  }

  async #queues({
    topic: name,
    partition,
    offset,
    timestamp,
    key,
    headers,
    value,
  }: Message): Promise<CoordinatorTraces> {
    const { topic } = await this.#topic(name);
    const place = { topic: topic.id, partition: id<never>(partition), offset: id<never>(offset) };
    const command: TracedMessage = {
      ...place,
      timestamp,
      key,
      headers,
      ...((value?.length ?? 0) <= TRACED_VALUE_BYTES_MAX && { value }),
    };
    const reply = await this.#api.broker.call({ call: 'queueCommand', extension: TRACE_COMMAND, scope: '', command });
    const { traces, complete } = reply.result as CoordinatorTraces;
    return { traces: traces.filter((trace) => this.#maySee(trace)), complete };
  }

  #maySee({ kind, name, vhost = '/' }: Recipient): boolean {
    const session = this.#session;
    if (kind === 'group' || kind === 'queue') return session.may('describe', { type: 'group', name });
    if (kind === 'mqtt-session' || kind === 'mqtt-shared') return session.may('describe', CLUSTER);
    const type = kind === 'amqp-queue' ? 'queue' : 'exchange';
    return session.may('describe', { type, name: qualifiedName(vhost, name) });
  }

  /** Looks for the copies of a message that its recipient has finished. */
  async #follow(message: Message, { deadLetterTopic, ...trace }: QueueTrace): Promise<RecipientTrace> {
    const mayBeDead = [trace.state, ...(trace.possible ?? [])].includes('dead-lettered');
    if (trace.kind === 'group' && trace.state === 'acknowledged') {
      const { name } = trace;
      return this.#followCopies(message, trace, [deadLetterTopicOf(name), ROCKETMQ_DEAD_LETTER_PREFIX + name]);
    }
    if (deadLetterTopic === undefined || !mayBeDead) return trace;
    if (trace.kind === 'amqp-queue') return this.#followAmqp(message, trace, deadLetterTopic);
    return this.#followCopies(message, trace, [deadLetterTopic]);
  }

  async #followCopies(message: Message, trace: RecipientTrace, deadTopics: string[]): Promise<RecipientTrace> {
    const { kind, name } = trace;
    const exists = (topic: string): boolean => this.#topicNames.has(topic);
    const retryTopics = [retryTopicOf(name), ROCKETMQ_RETRY_PREFIX + name].filter(exists);
    const searches: Search[] = [];
    for (const topic of [...deadTopics.filter(exists), ...retryTopics])
      searches.push(await searchCopies(this.#session, topic, message, (copy) => isCopy(message, name, copy)));
    for (const topic of kind === 'group' ? retryTopics : []) {
      const scheduled = await this.scheduled(topic);
      const due = scheduled?.find((copy) => isCopy(message, name, copy));
      if (due !== undefined) return { kind, name, state: 'retrying', until: due.deliverAt, ...historyOf(due) };
      searches.push({ found: [], complete: scheduled !== null && scheduled.length < SCHEDULED_SEARCHED_MAX });
    }
    const complete = searches.every((search) => search.complete) && (kind === 'group' || deadTopics.every(exists));
    const latest = searches
      .flatMap(({ found }) => found)
      .filter((copy) => !retryTopics.includes(message.topic) || copy.timestamp >= message.timestamp)
      .sort((a, b) => a.timestamp - b.timestamp || a.offset - b.offset)
      .at(-1);
    if (latest === undefined) {
      if (complete) return withoutDeadLetter(trace);
      return kind === 'group' ? { ...trace, ...oneOfStates(['acknowledged', 'retrying', 'dead-lettered']) } : trace;
    }
    const copy = placeOf(latest);
    if (deadTopics.includes(latest.topic)) {
      const reason = headerText(latest.headers, DEAD_LETTER.reason);
      return { kind, name, state: 'dead-lettered', ...(reason && { reason }), ...historyOf(latest), copy };
    }
    const retried = await this.#stateOfRetry(latest, trace);
    return { ...historyOf(latest), ...(complete ? withoutDeadLetter(retried) : retried), copy };
  }

  async #stateOfRetry(copy: Message, { kind, name }: Recipient): Promise<RecipientTrace> {
    const unread = { kind, name, state: 'waiting' } as const;
    if (kind === 'group') return inGroup((await this.#group(name)) as ReplyOf<'describeGroup'>, copy) ?? unread;
    const { traces, complete } = await this.#queues(copy);
    const found = traces.find((trace) => trace.kind === kind && trace.name === name);
    const { deadLetterTopic: _, ...trace }: QueueTrace =
      found ?? (complete ? unread : { kind, name, state: 'unknown' });
    return trace;
  }

  /** An AMQP dead letter names no offset. Without a message id, only a body that no other message has identifies it. */
  async #followAmqp(message: Message, trace: RecipientTrace, topic: string): Promise<RecipientTrace> {
    const diedHere = (copy: Message): boolean => lastDeathOf(copy).queue === trace.name;
    const isLetter = (copy: Message) => isTwin(message, copy) && diedHere(copy) && copy.timestamp >= message.timestamp;
    const { found, complete } = await searchCopies(this.#session, topic, message, isLetter, false);
    const [letter] = found;
    if (letter === undefined) return complete ? withoutDeadLetter(trace) : trace;
    if (trace.possible !== undefined && messageIdOf(message) === undefined) {
      const isOther = (other: Message): boolean => isTwin(message, other) && !diedHere(other);
      if ((await searchCopies(this.#session, message.topic, message, isOther)).found.length > 0) return trace;
    }
    const { possible: _, ...rest } = trace;
    const { reason } = lastDeathOf(letter);
    return { ...rest, state: 'dead-lettered', ...(reason && { reason }), copy: placeOf(letter) };
  }
}

/** Undefined if the group does not read the message's partition. */
function inGroup({ group: name, partitions }: ReplyOf<'describeGroup'>, message: Message): RecipientTrace | undefined {
  const { topic, partition, offset } = message;
  const part = partitions.find((one) => one.topicName === topic && one.partition === partition);
  if (part === undefined) return undefined;
  const { committed, member } = part;
  if (committed > offset)
    return {
      kind: 'group',
      name,
      state: 'acknowledged',
      reason: `processed or passed over: the group has committed offset ${committed}`,
    };
  const position = committed < 0 ? 'has committed no offset' : `has committed offset ${committed}`;
  const reader = member === '' ? 'no member reads the partition' : `member ${member} reads the partition`;
  return { kind: 'group', name, state: 'waiting', reason: `the group ${position}, and ${reader}` };
}
