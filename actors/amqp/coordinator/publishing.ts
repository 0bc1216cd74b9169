/** Checks a connection's messages against their exchanges, stores them, and reports how they were routed. */

import { delegationOf, denyIndirect } from '../../../src/core/access/indirect.ts';
import type { Right } from '../../../src/model/access/access.ts';
import { type Fault, fault, ok, type Result } from '../../../src/model/faults.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import type { NewMessage } from '../../../src/model/message.ts';
import { DELAYED_TYPE } from '../../../src/protocols/amqp/arguments.ts';
import { DELAY_MS_MAX, delayOf } from '../../../src/protocols/amqp/delays.ts';
import { AmqpError, causeOf, type Reason, reason, reasonOf } from '../../../src/protocols/amqp/errors.ts';
import { copyKeysOf, HEADER } from '../../../src/protocols/amqp/properties.ts';
import { BATCH_HEADER_BYTES } from '../../../src/records/batch.ts';
import { recordBytesMax } from '../../../src/records/batch-builder.ts';
import { textHeader } from '../../../src/records/properties.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import type { Denials } from '../../batcher/contract.ts';
import type { RoutedOutcome } from '../../queue-coordinator/extension.ts';
import {
  type Answer,
  type ChannelId,
  type CheckCommand,
  isDirectReply,
  type Publish,
  type PublishCommand,
  type PublishStatus,
  type Route,
  STATUS,
} from '../contract.ts';
import type { Client } from './client.ts';
import { type Congested, delayBacklogOf } from './congestion.ts';
import { destinationsOf, timed } from './destinations.ts';
import { denySource, publishRights } from './rights.ts';
import { addressedTo, type Source } from './sources.ts';

const BLOCKING_FAULTS: ReadonlySet<string> = new Set(['QUEUE_FULL', 'DISK_FULL', 'SCHEDULER_FULL', 'OVERLOADED']);

function statusOf(outcome: RoutedOutcome): PublishStatus {
  if ('fault' in outcome) {
    const { code, retryable, message, overAppLimit } = outcome.fault;
    // A blocked connection could not acknowledge the messages that fill its app.
    if (BLOCKING_FAULTS.has(code) && !overAppLimit) return STATUS.blocked;
    if (code === 'ACCESS_DENIED') return reason('ACCESS_REFUSED', message);
    return retryable ? STATUS.nacked : reason('PRECONDITION_FAILED', message);
  }
  if (outcome.rejected) return STATUS.nacked;
  return outcome.queues || 'handle' in outcome ? STATUS.routed : STATUS.unroutable;
}

/** For an outcome that blocks. Other protocols' producers get the same fault, but that of a disk may quote a path. */
function blockedReasonOf(outcome: RoutedOutcome): string | undefined {
  if (!('fault' in outcome)) return undefined;
  return outcome.fault.code === 'DISK_FULL' ? 'the disk is full' : outcome.fault.message;
}

/** Where the messages for one exchange and routing key are stored. */
interface Target {
  readonly exchange: string;
  readonly routingKey: string;
  readonly source: Source;
  readonly rights: readonly Right[];
  readonly recordOf: ReturnType<typeof addressedTo>;
}

/** The messages of one command. */
interface Sorted {
  records: NewMessage[];
  /** Null for a message that is in `records`. */
  readonly statuses: (PublishStatus | null)[];
  readonly targets: Target[];
  /** The indexes of the messages that go only to those of their queues that have room. */
  readonly partlyRefused: number[];
  blockedReason: string | undefined;
}

const REJECTED = fault('QUEUE_FULL', 'a queue is at its length limit, and rejects new messages');
const ROUTED: Result<Answer> = ok({ statuses: [STATUS.routed] });
/** What a message must leave free in a batch, for the headers that it gains as a dead letter or relocated record. */
const GROWTH_BYTES = 8 * KIB;
/** Properties take less than this as record headers. */
const HEADERS_BYTES_MAX = 2 * MIB;
/** A message with a longer route, or beyond the limit of one answer, is routed at the commit. */
const ROUTE_CHARS_MAX = 64 * KIB;
const ROUTES_CHARS_MAX = 4 * MIB;

export class Publishing {
  readonly #client: Client;
  /** That of the latest message, which the next one mostly shares. */
  #target: Target | undefined;

  constructor(client: Client) {
    this.#client = client;
  }

  store(command: PublishCommand, respond: (answer: Result<Answer>) => void): void {
    const { role, environment } = this.#client;
    const { messages } = command;
    const sorted = this.#sort(command);
    const { records, statuses, targets } = sorted;
    const publishAt = role.betterPublisher(records.length);
    const finish = (outcomes: readonly RoutedOutcome[]): void => {
      const answer = this.#answerOf(sorted, outcomes, publishAt);
      role.whenRoutingFinal(() => respond(answer));
    };
    if (records.length === 0) {
      finish([]);
      return;
    }
    role.storing++;
    if (statuses[0] === null) role.expect?.(messages[0] as Publish);
    const origin = environment.mayIntercept() && this.#client.origin;
    const waiting = (): Publish[] => messages.filter((_, index) => statuses[index] === null);
    environment.host.publish(origin ? records.map((record) => ({ ...record, origin })) : records, finish, () =>
      this.#denials(waiting(), targets),
    );
  }

  /** Decides which messages are stored. An error closes its channel, so that channel's later messages are not. */
  #sort({ messages, partition }: PublishCommand): Sorted {
    const { role, principal } = this.#client;
    const sorted: Sorted = {
      records: [],
      statuses: [],
      targets: [],
      partlyRefused: [],
      blockedReason: role.whyBlocked(principal),
    };
    let failures: Map<ChannelId, Reason> | undefined;
    const { congested } = role;
    for (const message of messages)
      try {
        if (congested.length > 0) sorted.blockedReason ??= this.#whyCongested(message, congested);
        const refusal = failures?.get(message[0]) ?? (sorted.blockedReason === undefined ? null : STATUS.blocked);
        sorted.statuses.push(refusal ?? this.#accept(message, partition, sorted));
      } catch (error) {
        failures = (failures ?? new Map()).set(message[0], reasonOf(error));
        sorted.statuses.push(reasonOf(error));
        this.#client.refused(message[1], causeOf(reasonOf(error)));
      }
    if (failures !== undefined) dropFailedCommits(messages, sorted, failures);
    return sorted;
  }

  /** Adds the message's record and returns null, or returns the status of a message that is not stored. */
  #accept(message: Publish, partition: number, sorted: Sorted): PublishStatus | null {
    const { 1: exchange, 2: routingKey, 4: body } = message;
    let target = sorted.targets.at(-1);
    if (target?.exchange !== exchange || target.routingKey !== routingKey) {
      target = this.#resolve(exchange, routingKey);
      sorted.targets.push(target);
    }
    const whole = this.#recordOf(message, body.length, target, partition);
    const record = this.#client.role.rejecting.length === 0 ? whole : this.#avoidFull(message, target, whole, sorted);
    if (record === null) return STATUS.nacked;
    if (sorted.records.length === 0 && this.#passOn(message, target.source)) return STATUS.routed;
    sorted.records.push(record);
    return null;
  }

  /** Limits a record to those of its queues that have room. Null if none has. */
  #avoidFull(message: Publish, { source }: Target, record: NewMessage, sorted: Sorted): NewMessage | null {
    const rest = this.#queuesBeside(message, source, this.#client.role.rejecting);
    if (rest === null) return record;
    this.#client.refused(message[1], REJECTED);
    if (rest.length === 0) return null;
    sorted.partlyRefused.push(sorted.statuses.length);
    return { ...record, headers: [...record.headers, textHeader(HEADER.queues, JSON.stringify(rest))] };
  }

  #answerOf(sorted: Sorted, outcomes: readonly RoutedOutcome[], publishAt: Answer['publishAt']): Result<Answer> {
    const { role, principal, environment } = this.#client;
    const { records, statuses, partlyRefused } = sorted;
    if (records.length > 0) role.stored();
    environment.host.init.requests.activity?.published(principal.user, 'amqp', records, outcomes);
    for (const outcome of outcomes) if (outcome.rejected && !('fault' in outcome)) this.#client.refused(null, REJECTED);
    for (let index = 0, next = 0; index < statuses.length; index++) {
      if (statuses[index] !== null) continue;
      const outcome = outcomes[next++] as RoutedOutcome;
      statuses[index] = statusOf(outcome);
      if (statuses[index] === STATUS.blocked) sorted.blockedReason ??= blockedReasonOf(outcome);
    }
    for (const index of partlyRefused) if (statuses[index] === STATUS.routed) statuses[index] = STATUS.nacked;
    if (statuses.length === 1 && statuses[0] === STATUS.routed && publishAt === undefined) return ROUTED;
    const { blockedReason } = sorted;
    return ok({
      statuses: statuses as PublishStatus[],
      ...(publishAt && { publishAt }),
      ...(blockedReason && { blockedReason }),
    });
  }

  /** A refusal closes its channel, so it extends to the channel's later messages, and to all of a transaction. */
  #denials(waiting: readonly Publish[], targets: readonly Target[]): Denials {
    const sources = new Map(targets.map(({ exchange, source }) => [exchange, source]));
    const refusals = new Map<ChannelId, Fault>();
    const denials = waiting.map(({ 0: channel, 1: exchange }) => {
      const source = sources.get(exchange) as Source;
      const denial = refusals.has(channel) ? null : this.#deny(source, publishRights(source, exchange));
      if (denial !== null) refusals.set(channel, fault('ACCESS_DENIED', denial.message));
      return refusals.get(channel);
    });
    return waiting.map(
      ({ 0: channel, 5: route }, at) => (route === undefined ? denials[at] : refusals.get(channel)) ?? null,
    );
  }

  #deny(source: Source, rights: readonly Right[]): Fault | null {
    const { environment, principal } = this.#client;
    return denyIndirect(environment.security, principal, rights) ?? denySource(environment.security, source, 'store');
  }

  check({ messages, bodyBytes }: CheckCommand): Answer {
    let room = ROUTES_CHARS_MAX;
    const routes = messages.map((message, index): Route | Reason => {
      try {
        const source = this.validate(message, bodyBytes[index] as number);
        const route = room > 0 ? this.#routeOf(message, source) : null;
        room -= route?.length ?? 0;
        return route;
      } catch (error) {
        this.#client.refused(message[1], causeOf(reasonOf(error)));
        return reasonOf(error);
      }
    });
    return { routes };
  }

  /** Returns where the message would be stored. Throws if it would close its channel. */
  validate(message: Publish, bodyBytes: number): Source {
    const target = this.#resolve(message[1], message[2]);
    this.#recordOf(message, bodyBytes, target, 0);
    return target.source;
  }

  #routeOf({ 1: exchange, 2: routingKey, 3: headers }: Publish, source: Source): Route {
    if (source.exchange !== null) return null;
    const { queues, delayedIn, isWithheld } = destinationsOf(this.#client.vhost, exchange, routingKey, headers);
    const route = JSON.stringify([...queues].sort());
    return delayedIn.length > 0 || isWithheld || route.length > ROUTE_CHARS_MAX ? null : route;
  }

  /** The message's queues without the full ones. Null if it reaches none of those, or if its queues cannot be fixed. */
  #queuesBeside(
    { 1: exchange, 2: routingKey, 3: headers, 5: route }: Publish,
    source: Source,
    full: readonly string[],
  ): string[] | null {
    const { queues, delayedIn, isWithheld } = destinationsOf(this.#client.vhost, exchange, routingKey, headers);
    const rest = [...queues].filter((name) => !full.includes(name));
    const canBeFixed = source.exchange === null && !isWithheld && JSON.stringify(rest).length <= ROUTE_CHARS_MAX;
    return rest.length === queues.size ||
      delayedIn.length > 0 ||
      route !== undefined ||
      (rest.length > 0 && !canBeFixed)
      ? null
      : rest;
  }

  #whyCongested(
    { 1: exchange, 2: routingKey, 3: headers }: Publish,
    congested: readonly Congested[],
  ): string | undefined {
    const { queues, delayedIn } = destinationsOf(this.#client.vhost, exchange, routingKey, headers);
    const delays = delayedIn.map(delayBacklogOf);
    return congested.find(([name]) => queues.has(name) || delays.includes(name))?.[1];
  }

  /** As in RabbitMQ, a direct reply goes straight to its consumer, which is lost with its queue in any failure. */
  #passOn({ 1: exchange, 2: routingKey, 3: headers, 4: body, 5: route }: Publish, source: Source): boolean {
    if (!isDirectReply(exchange, routingKey) || route !== undefined) return false;
    const { vhost, environment } = this.#client;
    const queue = vhost.queues.get(routingKey);
    if (queue?.handle?.ready !== 0 || copyKeysOf(headers).length > 0 || environment.mayIntercept()) return false;
    const [consumer] = queue.consumers;
    return consumer?.passOn([0, false, exchange, routingKey, headers, body], source) === true;
  }

  /** Throws unless the exchange accepts the message. That of a transaction was checked when it was published. */
  #recordOf(message: Publish, bodyBytes: number, target: Target, partition: number): NewMessage {
    const { vhost, environment, principal } = this.#client;
    const { 1: name, 3: given, 4: body, 5: route } = message;
    const { source, rights } = target;
    const definition = (route === undefined ? vhost.exchange(name) : vhost.exchanges.get(name))?.definition;
    if (definition?.internal && route === undefined)
      throw new AmqpError('ACCESS_REFUSED', `cannot publish to internal ${vhost.describe('exchange', name)}`);
    const isRerouted = typeof route === 'string' && route !== this.#routeOf(message, source);
    const headers = isRerouted ? [...given, textHeader(HEADER.queues, route)] : given;
    const delayMs = definition?.type === DELAYED_TYPE && !isRerouted ? delayOf(headers) : 0;
    if (delayMs > DELAY_MS_MAX)
      throw new AmqpError('PRECONDITION_FAILED', `x-delay must be at most ${DELAY_MS_MAX} ms, got ${delayMs}`);
    const plain = target.recordOf(headers, body, this.#partitionIn(source, partition));
    const record = headers.length === 0 ? plain : timed(plain, Math.floor(environment.host.context.now()), delayMs);
    this.#checkSize(record.key, record.headers, bodyBytes, source);
    return delayMs === 0 ? record : { ...record, delegation: delegationOf(environment.security, principal, rights) };
  }

  #checkSize(key: Uint8Array | null, headers: readonly RecordHeader[], bodyBytes: number, source: Source): void {
    const batchBytesMax = this.#client.environment.host.topics.get(source.topic)?.settings.batchBytesMax;
    if (batchBytesMax === undefined || bodyBytes + HEADERS_BYTES_MAX < batchBytesMax) return;
    const bytes = BATCH_HEADER_BYTES + recordBytesMax(key, null, headers) + bodyBytes;
    const bytesMax = batchBytesMax - Math.min(GROWTH_BYTES, batchBytesMax >> 2);
    if (bytes > bytesMax)
      throw new AmqpError(
        'PRECONDITION_FAILED',
        `the message needs ${bytes} bytes; the batchBytesMax of topic ${source.topicName} allows ${bytesMax}`,
      );
  }

  /** In a mapped topic, the routing key chooses the partition. The connection may know of a new partition first. */
  #partitionIn({ exchange, topic }: Source, wanted: number): PartitionIndex | undefined {
    if (exchange !== null) return undefined;
    return id(wanted < (this.#client.environment.host.topics.get(topic)?.partitions.length ?? 0) ? wanted : 0);
  }

  #resolve(exchange: string, routingKey: string): Target {
    const client = this.#client;
    const source = client.targetOf(exchange);
    let target = this.#target;
    if (target?.exchange !== exchange || target.routingKey !== routingKey || target.source !== source) {
      const rights = publishRights(source, exchange);
      target = { exchange, routingKey, source, rights, recordOf: addressedTo(source, exchange, routingKey) };
      this.#target = target;
    }
    const denial = this.#deny(source, target.rights);
    if (denial !== null) throw new AmqpError('ACCESS_REFUSED', denial.message);
    return target;
  }
}

/** A transaction is stored whole or not at all. */
function dropFailedCommits(
  messages: readonly Publish[],
  sorted: Sorted,
  failures: ReadonlyMap<ChannelId, Reason>,
): void {
  const { records, statuses } = sorted;
  const indexes = [...statuses.keys()].filter((index) => statuses[index] === null);
  sorted.records = records.filter((_, at) => {
    const index = indexes[at] as number;
    const { 0: channel, 5: route } = messages[index] as Publish;
    statuses[index] = route === undefined ? null : (failures.get(channel) ?? null);
    return statuses[index] === null;
  });
}
