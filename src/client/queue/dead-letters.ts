/**
 * Lists, deletes and redrives the dead letters of a queue or consumer group. A built-in queue on the dead-letter topic,
 * named like the topic, records which of them are resolved.
 */

import { mayBeOwned } from '../../model/components/components.ts';
import { fault } from '../../model/faults.ts';
import type { PartitionIndex } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import { type Consumer, dropping, noting, seenAt } from '../../model/operations/impact.ts';
import { messagesText } from '../../model/operations/impact-text.ts';
import { causeOf } from '../../model/queues/dead-letter-cause.ts';
import { ownIdOf } from '../../model/queues/job.ts';
import { deadLetterTopicOf, type QueueDefinition, retryTopicOf } from '../../model/queues/named-queue.ts';
import type { Delivery, PartitionQueueRef } from '../../model/queues/queue.ts';
import { redriveRetention } from '../../model/topics/derived-topics.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { DEAD_LETTER, headerNumber, headerText } from '../../records/properties.ts';
import { CallboardError, invalidOption, toError } from '../errors.ts';
import type { TopicPartition } from '../message.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { type DestructiveOptions, Operation } from '../operation.ts';
import { callOptions, checkOptions, destructiveOptions } from '../option-check.ts';
import { notNegative, positive, requiredName } from '../options.ts';
import { findOffsets } from '../position.ts';
import { ReceivedMessage } from '../received-message.ts';
import type { Topics } from '../topics.ts';
import { pause } from '../wait.ts';
import { messageOf } from './content.ts';
import { ensureTopic } from './ensure-topic.ts';
import { findAllFinished, jobNameOf } from './job-lookup.ts';
import { boundNotes, EXAMINED_MAX, exactly, type MatchCount } from './match-count.ts';
import { QueueView } from './queue-view.ts';

/** A message that a queue or group has given up on. */
export interface DeadLetter {
  /** `partition:offset` in the dead-letter topic. */
  readonly id: string;
  /** Where the message was first published. */
  readonly origin: TopicPartition & { readonly offset: number };
  /** `rejected`, `delivery-limit`, `expired` or `overflow`. */
  readonly reason: string;
  /** The error text of the last attempt; empty if there is none. */
  readonly error: string;
  /** How often it was delivered. */
  readonly deliveries: number;
  readonly message: ReceivedMessage;
}

/** All conditions must hold. Without any, every dead letter is selected. */
export interface DeadLetterSelection extends CallOptions {
  /** Values of {@link DeadLetter.id}. For a job queue, text of another form selects the failed jobs with that id. */
  readonly ids?: readonly string[] | undefined;
  /** Text that occurs in the key, the value or the error. */
  readonly search?: string | undefined;
  /** A {@link DeadLetterCause.cause}. */
  readonly cause?: string | undefined;
  /** The name of failed jobs. */
  readonly jobName?: string | undefined;
  /** Only those that became dead letters before this time, in Unix ms. */
  readonly before?: number | undefined;
  readonly limit?: number | undefined;
}

export interface RedriveOptions extends DeadLetterSelection {
  /** Defaults to `<name>.retry`, which only the native consumers of this queue or group read. */
  readonly to?: string | undefined;
  readonly messagesPerSecond?: number | undefined;
}

/** The dead letters whose errors differ only in ids and numbers. */
export interface DeadLetterCause {
  /** The reason and the first line of the error, with `#` for each id or number. */
  readonly cause: string;
  readonly count: number;
  /** When the latest of them became a dead letter, in Unix ms. */
  readonly lastAt: number;
}

/** `count` dead letters were examined. If `countMax` is greater, there are up to that many in total. */
export interface DeadLetterCauses extends MatchCount {
  /** The 100 most frequent, in that order. */
  readonly causes: readonly DeadLetterCause[];
}

/** Limits how much is read, and receives how many messages were left out for that, and where they begin. */
interface Scan {
  budget: number;
  bytes: number;
  unexamined: number;
  start?: Place | undefined;
  rest?: Place;
  /** That of a dry run, which notes the end offsets. */
  operation?: Operation | undefined;
}

type Place = { readonly partition: number; readonly offset: number };

const PLACE = /^(\d{1,5}):(\d{1,15})$/;
const PAGE_MESSAGES = 200;
const PAGE_BYTES = 4 * MIB;
const CAUSES_MAX = 100;
const SURVEYED_MAX = 10_000;
const SURVEYED_BYTES_MAX = 64 * MIB;
const SURVEY = { budget: SURVEYED_MAX, bytes: SURVEYED_BYTES_MAX, unexamined: 0 };
const LIST_OPTIONS = callOptions('ids search cause jobName before limit');
/** An ignored condition would select every dead letter. */
const DELETE_OPTIONS = destructiveOptions('ids search cause jobName before limit');
const REDRIVE_OPTIONS = destructiveOptions('ids search cause jobName before limit to messagesPerSecond');

/** Lists, redrives and deletes the dead letters of a queue or group. It is `admin.deadLetters`. */
export class DeadLetters {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #within: Operation | undefined;

  /**
   * Use `client.admin().deadLetters` instead.
   * @param within the operation of which a deletion is a part.
   */
  constructor(connection: ReconnectingConnection, topics: Topics, within?: Operation) {
    this.#within = within;
    this.#connection = connection;
    this.#topics = topics;
  }

  /** Returns the unresolved dead letters of a queue or group: all of them, unless `limit` is given. */
  async list(name: string, options: DeadLetterSelection = {}): Promise<DeadLetter[]> {
    checkOptions(this.#connection.reporter, 'deadLetters.list()', options, LIST_OPTIONS);
    const found: DeadLetter[] = [];
    for await (const { letters } of this.#pages(name, options)) found.push(...letters);
    return found;
  }

  /**
   * Returns a page of at most `limit` dead letters, by default 100, and a cursor if there may be more. A call reads up to
   * 10,000 messages, so a page may be empty and still have a cursor.
   */
  async page(
    name: string,
    options: Pick<DeadLetterSelection, 'search' | 'cause' | 'limit'> &
      CallOptions & { readonly cursor?: string | undefined } = {},
  ): Promise<{ letters: DeadLetter[]; cursor?: string }> {
    checkOptions(this.#connection.reporter, 'deadLetters.page()', options, callOptions('search cause limit cursor'));
    const limit = positive('limit', options.limit ?? 100);
    const scan: Scan = { ...SURVEY, start: options.cursor === undefined ? undefined : parseId(options.cursor) };
    const found: DeadLetter[] = [];
    let bytes = 0;
    for await (const { letters } of this.#pages(name, { ...options, limit: limit + 1 }, PAGE_MESSAGES, scan))
      for (const letter of letters) {
        if (found.length >= limit || bytes >= PAGE_BYTES) return { letters: found, cursor: letter.id };
        found.push(letter);
        bytes += contentBytes(letter.message);
      }
    return { letters: found, ...(scan.rest && { cursor: `${scan.rest.partition}:${scan.rest.offset}` }) };
  }

  /** Counts the unresolved dead letters by cause. It reads the first 10,000, or 64 MiB. */
  async causes(
    name: string,
    options: Pick<DeadLetterSelection, 'search'> & CallOptions = {},
  ): Promise<DeadLetterCauses> {
    checkOptions(this.#connection.reporter, 'deadLetters.causes()', options, callOptions('search'));
    const scan = { ...SURVEY };
    const found = new Map<string, DeadLetterCause>();
    let total = 0;
    for await (const { letters } of this.#pages(name, options, PAGE_MESSAGES, scan))
      for (const letter of letters) {
        const cause = causeOf(letter);
        const { count = 0, lastAt = 0 } = found.get(cause) ?? {};
        found.set(cause, { cause, count: count + 1, lastAt: Math.max(lastAt, letter.message.timestamp) });
        total++;
      }
    const causes = [...found.values()].sort((a, b) => b.count - a.count).slice(0, CAUSES_MAX);
    return { causes, count: total, countMax: total + scan.unexamined };
  }

  /** Counts the dead letters that {@link delete} would resolve. Unless it is given ids, it reads at most 1,000. */
  async count(name: string, options: DeadLetterSelection = {}): Promise<MatchCount> {
    checkOptions(this.#connection.reporter, 'deadLetters.count()', options, DELETE_OPTIONS);
    return this.#count(name, options);
  }

  /** Like {@link count}, for {@link redrive}. It is refused if the redrive would be. */
  async countRedrive(name: string, options: RedriveOptions = {}): Promise<MatchCount> {
    checkOptions(this.#connection.reporter, 'deadLetters.countRedrive()', options, REDRIVE_OPTIONS);
    return this.#countRedrive(name, options);
  }

  async #countRedrive(name: string, options: RedriveOptions, operation?: Operation): Promise<MatchCount> {
    const { target, checksIds } = await this.#planRedrive(name, options);
    let isValidated = false;
    return this.#count(name, options, operation, async (page) => {
      if (!isValidated) await this.#validateRedrive(name, page.queue, target, options);
      isValidated = true;
      return checksIds ? this.#withFreeIds(name, page, options) : page.letters;
    });
  }

  /**
   * Marks dead letters as resolved and returns their number. The topic keeps them until its retention ends. A dry run counts
   * like {@link count}.
   */
  async delete(name: string, options: DeadLetterSelection & DestructiveOptions = {}): Promise<number> {
    checkOptions(this.#connection.reporter, 'deadLetters.delete()', options, DELETE_OPTIONS);
    const operation = this.#within ?? new Operation(this.#connection, options, true);
    const found = operation.isDryRun
      ? await this.#count(name, options, operation)
      : exactly(await this.#delete(name, options, operation));
    if (operation.isDryRun) await this.#checkDeletion(name, options, operation);
    if (this.#within) return found.count;
    const consumer = options.onImpact && (await this.#consumerOf(name, options));
    if (consumer) operation.finish(() => dropping(consumer, found.count, ...boundNotes(found)));
    return found.count;
  }

  /** The broker refuses a request for no dead letter if their queue is protected, or they could not be kept. */
  async #checkDeletion(name: string, options: DeadLetterSelection, operation: Operation): Promise<void> {
    const [part] = options.ids === undefined ? await this.#partitions(name, options) : [];
    if (part === undefined) return;
    await this.#connection.call({ call: 'declareQueue', queue: part.queue }, options);
    await operation.call(
      { call: 'removeMessages', queue: part.queue, positions: [], validateOnly: true },
      undefined,
      true,
    );
  }

  async #delete(name: string, options: DeadLetterSelection, operation: Operation): Promise<number> {
    await this.#checkDeletion(name, options, operation);
    const isProtected = options.ids !== undefined && (await this.#definition(name, options)).settings.protected;
    let count = 0;
    for await (const { queue, letters } of this.#pages(name, options, isProtected ? 1 : PAGE_MESSAGES))
      count += (
        await operation.call({ call: 'removeMessages', queue, positions: positionsOf(letters) }, undefined, true)
      ).count;
    return count;
  }

  /** The queue, group or component to which the dead letters belong. */
  async #consumerOf(name: string, options: CallOptions): Promise<Consumer> {
    if ((await this.#definition(name, options)).kind !== 'unused') return { kind: 'queue', name };
    const group = await this.#connection.call({ call: 'describeGroup', group: name }, options).catch(() => undefined);
    return group?.owner ?? { kind: 'group', name };
  }

  /**
   * Moves dead letters back to their consumers, each exactly once, and returns their number. A job stays failed while its id is
   * in use. A dry run counts like {@link countRedrive}.
   */
  async redrive(name: string, options: RedriveOptions & DestructiveOptions = {}): Promise<number> {
    checkOptions(this.#connection.reporter, 'deadLetters.redrive()', options, REDRIVE_OPTIONS);
    const operation = new Operation(this.#connection, options, false);
    const found = operation.isDryRun
      ? await this.#countRedrive(name, options, operation)
      : exactly(await this.#redrive(name, options));
    const [{ count }, notes] = [found, boundNotes(found)];
    const consumer = options.onImpact && (await this.#consumerOf(name, options));
    if (consumer === undefined) return count;
    const everyReader = `Every consumer of topic ${options.to} gets ${messagesText(count)}, even if it has processed the originals.`;
    const effects = [{ ...consumer, dropped: 0, repeated: count }];
    operation.finish(() => (options.to === undefined ? { deleted: 0, effects, notes } : noting(everyReader, ...notes)));
    return count;
  }

  async #redrive(name: string, options: RedriveOptions): Promise<number> {
    const { rate, target, checksIds } = await this.#planRedrive(name, options);
    let moveTo = target;
    let count = 0;
    for await (const page of this.#pages(name, options, Math.min(PAGE_MESSAGES, Math.ceil(rate / 10)))) {
      const { queue } = page;
      const letters = checksIds ? await this.#withFreeIds(name, page, options) : page.letters;
      if (letters.length === 0) continue;
      moveTo ??= await this.#prepareRetryTopic(name, queue, options);
      count += (
        await this.#connection.call({ call: 'removeMessages', queue, positions: positionsOf(letters), moveTo }, options)
      ).count;
      await pause(this.#connection.options.world.clock, (1_000 * letters.length) / rate, options.signal);
    }
    return count;
  }

  /**
   * Redrives a changed copy of one dead letter. `send` publishes the copy to the given topic, and the dead letter is then
   * resolved. These are two steps, so after an error the copy may have been sent. Resolves with false, without calling
   * `send`, if there is no such unresolved dead letter.
   */
  async replace(
    name: string,
    id: string,
    send: (letter: DeadLetter, topic: string) => Promise<unknown>,
    options: Pick<RedriveOptions, 'to'> & CallOptions = {},
  ): Promise<boolean> {
    checkOptions(this.#connection.reporter, 'deadLetters.replace()', options, callOptions('to', { strict: true }));
    const { target, checksIds } = await this.#planRedrive(name, options);
    for await (const page of this.#pages(name, { ...options, ids: [id], limit: 1 })) {
      const { queue, letters } = page;
      if (checksIds && (await this.#withFreeIds(name, page, options)).length === 0)
        throw new CallboardError('INVALID_REQUEST', `an unfinished job of ${name} has the id of dead letter ${id}`);
      await this.#validateRedrive(name, queue, target, options);
      await send(letters[0] as DeadLetter, target ?? (await this.#prepareRetryTopic(name, queue, options)));
      await this.#connection.call({ call: 'removeMessages', queue, positions: positionsOf(letters) }, options);
      return true;
    }
    return false;
  }

  async #planRedrive(name: string, options: RedriveOptions) {
    const rate =
      options.messagesPerSecond === undefined ? Infinity : positive('messagesPerSecond', options.messagesPerSecond);
    const target = options.to === undefined ? undefined : (await this.#topics.refresh(options.to, options)).name;
    const checksIds =
      (target === undefined || target === name) && (await this.#definition(name, options)).settings.jobs;
    return { rate, target, checksIds };
  }

  async #validateRedrive(
    name: string,
    queue: PartitionQueueRef,
    target: string | undefined,
    options: CallOptions,
  ): Promise<void> {
    const moveTo = target ?? retryTopicOf(name);
    await this.#connection.call({ call: 'removeMessages', queue, positions: [], moveTo, validateOnly: true }, options);
    if (target === undefined && (await this.#definition(name, options)).kind === 'unused')
      await this.#checkGroup(name, options);
  }

  async #count(
    name: string,
    options: DeadLetterSelection,
    operation?: Operation,
    select = async ({ letters }: { queue: PartitionQueueRef; letters: DeadLetter[] }) => letters,
  ): Promise<MatchCount> {
    const scan = {
      budget: options.ids === undefined ? EXAMINED_MAX : Infinity,
      bytes: Infinity,
      unexamined: 0,
      operation,
    };
    let count = 0;
    for await (const page of this.#pages(name, options, PAGE_MESSAGES, scan)) count += (await select(page)).length;
    const { search, cause, jobName, before, limit = Infinity } = options;
    const countMax = Math.min(limit, count + scan.unexamined);
    // Without a condition the rest is selected too, unless the topic has shown itself to be shared with other queues.
    const takesRest = !search && (cause ?? jobName ?? before) === undefined && count >= EXAMINED_MAX;
    return { count: takesRest ? countMax : count, countMax };
  }

  /** The job queue would drop the others as duplicates. */
  async #withFreeIds(
    name: string,
    { queue, letters }: { queue: PartitionQueueRef; letters: DeadLetter[] },
    options: CallOptions,
  ): Promise<DeadLetter[]> {
    // This waits until the previous page is in the retry topic.
    await this.#connection.call({ call: 'browseQueue', queue, from: 0, messagesMax: 1 }, options);
    const ids = [...new Set(letters.flatMap(({ message }) => ownIdOf(message.headers) ?? []))];
    const taken = new Set<string | undefined>();
    for (let done = 0; done < ids.length; ) {
      const found = await this.#connection.call({ call: 'findJobs', queue: { name }, ids: ids.slice(done) }, options);
      for (const { headers } of found.messages) taken.add(ownIdOf(headers));
      done += found.runs.length;
    }
    return letters.filter(({ id, message }) => taken.size < taken.add(ownIdOf(message.headers) ?? id).size);
  }

  /** @throws if nothing would read the retry topic. The broker knows that of a removed plugin or connector. */
  async #checkReader(name: string, queue: PartitionQueueRef, options: CallOptions): Promise<void> {
    await this.#connection.call({ call: 'removeMessages', queue, positions: [], moveTo: retryTopicOf(name) }, options);
    await this.#checkGroup(name, options);
  }

  async #checkGroup(name: string, options: CallOptions): Promise<void> {
    // A connector that reads another system has no group before its first redrive.
    if (mayBeOwned(retryTopicOf(name))) return;
    await this.#connection.call({ call: 'describeGroup', group: name }, options).catch((error) => {
      if (toError(error).code !== 'UNKNOWN_GROUP') throw error;
      throw CallboardError.from({
        ...fault('UNKNOWN_GROUP', `nothing reads ${retryTopicOf(name)}, because no queue or group is named ${name}`),
        hint: 'Create the queue or start the group first, or redrive to another topic with "--to TOPIC".',
      });
    });
  }

  async #prepareRetryTopic(name: string, source: PartitionQueueRef, options: CallOptions): Promise<string> {
    const isQueue = (await this.#definition(name, options)).kind !== 'unused';
    if (!isQueue) await this.#checkReader(name, source, options);
    const settings = redriveRetention(this.#topics.known(source.name)?.settings, isQueue);
    const topic = await ensureTopic(this.#connection, this.#topics, retryTopicOf(name), { ...options, settings });
    if (isQueue) await this.#connection.call({ call: 'defineQueue', name, topics: [topic.id] }, options);
    return topic.name;
  }

  async #definition(name: string, options: CallOptions): Promise<QueueDefinition> {
    const [definition] = (await this.#connection.call({ call: 'queueDefinitions', name }, options)).definitions;
    if (definition === undefined)
      throw new CallboardError('GROUP_DENIED', `the describe right on group ${name} is missing`);
    return definition;
  }

  /** The end offsets are fixed first, so that a redrive does not chase messages that fail again. */
  async #partitions(
    name: string,
    options: CallOptions,
  ): Promise<{ queue: PartitionQueueRef; begin: number; end: number }[]> {
    const { kind, settings } = await this.#definition(name, options);
    const topic = await this.#topics
      .refresh(settings.deadLetterTopic || deadLetterTopicOf(name), options)
      .catch(async (error) => {
        if (toError(error).code !== 'UNKNOWN_TOPIC') throw error;
        return kind === 'unused' ? this.#ownerlessTopic(name, options) : undefined;
      });
    if (!topic) return [];
    const topicPartitions = topic.partitions.map((_, index) => ({
      topic: topic.id,
      partition: index as PartitionIndex,
    }));
    const find = (at: 'begin' | 'end') =>
      findOffsets(
        this.#connection,
        topicPartitions.map((place) => ({ place, at })),
        options,
      );
    // The broker's cache may still have records that retention has deleted.
    const [begins, ends] = await Promise.all([find('begin'), find('end')]);
    return topicPartitions.map((topicPartition, index) => ({
      queue: { name: topic.name, ...topicPartition },
      begin: begins[index] ?? 0,
      end: ends[index] ?? 0,
    }));
  }

  /** Undefined for a group. Otherwise the name must be that of a dead-letter topic, so that a misspelt one is noticed. */
  async #ownerlessTopic(name: string, options: CallOptions): Promise<Topic | undefined> {
    try {
      await this.#connection.call({ call: 'describeGroup', group: name }, options);
      return undefined;
    } catch (error) {
      if (toError(error).code !== 'UNKNOWN_GROUP') throw error;
      const found = await this.#connection.call({ call: 'dependents', of: 'topic', name }, options).catch(() => null);
      if (!found?.dependents.some((one) => one.kind === 'dead letters' && one.name === name)) {
        const owner = found && name.endsWith(deadLetterTopicOf('')) && name.slice(0, -deadLetterTopicOf('').length);
        throw owner
          ? new CallboardError('UNKNOWN_GROUP', `${name} is a topic; give the name of its owner, ${owner}`)
          : error;
      }
      return this.#topics.refresh(name, options);
    }
  }

  async #placesOf(name: string, ids: readonly string[], options: CallOptions): Promise<Place[]> {
    const jobIds = ids.filter((id) => !PLACE.test(id));
    if (jobIds.length === 0 || !(await this.#definition(name, options)).settings.jobs) return ids.map(parseId);
    const view = await QueueView.open(this.#connection, this.#topics, name, options);
    const places = ids.filter((id) => PLACE.test(id)).map(parseId);
    for (const id of jobIds) {
      // This waits until a job that has just failed is in the dead-letter topic.
      await view.call({ call: 'findJobs', queue: { name }, ids: [id] });
      for (const [, { message }] of await findAllFinished(view, id, ['failed'])) places.push(message);
    }
    return places;
  }

  async *#pages(
    name: string,
    options: DeadLetterSelection & Pick<DestructiveOptions, 'seen'>,
    messagesMax = PAGE_MESSAGES,
    scan: Scan = { budget: Infinity, bytes: Infinity, unexamined: 0 },
  ) {
    let left = options.limit === undefined ? Infinity : positive('limit', options.limit);
    const { cause, jobName, before } = options;
    const { start = { partition: 0, offset: 0 } } = scan;
    if (jobName !== undefined) requiredName('jobName', jobName);
    if (before !== undefined) notNegative('before', before);
    const ids = options.ids && (await this.#placesOf(name, options.ids, options));
    const partitions = await this.#partitions(name, options);
    const { generation } = this.#connection.cluster;
    scan.operation?.saw('partitions', partitions.length);
    for (const { queue, begin, end: present } of partitions.slice(start.partition)) {
      const mark = `end.${queue.topic}.${queue.partition}`;
      const end = Math.min(present, seenAt(options.seen, mark) ?? present);
      scan.operation?.saw(mark, end);
      const first = queue.partition === start.partition ? Math.max(begin, start.offset) : begin;
      const wanted = ids
        ?.filter(({ partition }) => partition === queue.partition)
        .map(({ offset }) => offset)
        .sort((a, b) => a - b);
      const nextFrom = (offset: number): number =>
        wanted === undefined ? offset : (wanted.find((one) => one >= offset) ?? end);
      const { report } = await this.#connection.call({ call: 'declareQueue', queue }, options, generation);
      for (let from = nextFrom(first), examined = 0; from < end && left > 0; ) {
        if (scan.budget <= 0 || scan.bytes <= 0) {
          scan.rest ??= { partition: queue.partition, offset: from };
          scan.unexamined += Math.max(0, Math.min(end - from, report.ready - examined));
          break;
        }
        // Where a condition hides messages, the reads grow with what has been examined.
        const needed = wanted ? spanOf(wanted, from, messagesMax) : left + examined;
        const { messages } = await this.#connection.call(
          { call: 'peekQueue', queue, from, messagesMax: Math.min(messagesMax, scan.budget, Math.ceil(needed)) },
          options,
          generation,
        );
        examined += messages.length;
        scan.budget -= messages.length;
        for (const message of messages) scan.bytes -= contentBytes(message);
        const letters = messages
          .filter(
            ({ offset, headers }) =>
              offset < end &&
              (wanted?.includes(offset) ?? true) &&
              (queue.name === name || (headerText(headers, DEAD_LETTER.queue) ?? name) === name),
          )
          .map((delivery) => letterOf(queue.name, delivery))
          .filter((letter) => mentions(letter, options.search ?? ''))
          .filter((letter) => cause === undefined || causeOf(letter) === cause)
          .filter(({ message }) => (jobName ?? jobNameOf(message)) === jobNameOf(message))
          .filter(({ message }) => message.timestamp < (before ?? Infinity))
          .slice(0, left);
        if (letters.length > 0) yield { queue, letters };
        left -= letters.length;
        from = nextFrom((messages.at(-1)?.position ?? end) + 1);
      }
    }
  }
}

/** How many offsets from `from` on have the wanted ones that one read can reach. */
const spanOf = (wanted: readonly number[], from: number, spanMax: number): number =>
  (wanted.findLast((offset) => offset < from + spanMax) ?? from) - from + 1;

const positionsOf = (letters: readonly DeadLetter[]): number[] => letters.map(({ message }) => message.offset);

const mentions = ({ error, message }: DeadLetter, text: string): boolean =>
  [error, message.key, message.value].some((field) => field?.includes(text));

function parseId(id: string): Place {
  const match = PLACE.exec(id);
  if (match === null) throw invalidOption(`a dead letter's id is partition:offset, not ${id}`);
  return { partition: Number(match[1]), offset: Number(match[2]) };
}

function letterOf(topic: string, delivery: Delivery): DeadLetter {
  const text = (name: string): string => headerText(delivery.headers, name) ?? '';
  const number = (name: string): number => headerNumber(delivery.headers, name) ?? -1;
  return {
    id: `${delivery.partition}:${delivery.offset}`,
    origin: {
      topic: text(DEAD_LETTER.topic),
      partition: number(DEAD_LETTER.partition),
      offset: number(DEAD_LETTER.offset),
    },
    reason: text(DEAD_LETTER.reason),
    error: text(DEAD_LETTER.error),
    deliveries: number(DEAD_LETTER.deliveries),
    message: new ReceivedMessage(messageOf(topic, delivery)),
  };
}
