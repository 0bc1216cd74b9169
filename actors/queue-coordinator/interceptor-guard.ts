/**
 * Keeps moves, which pass no interceptor, from taking a record past one that has never seen it. An interceptor can opt out
 * with `guardMoves: false`, unless the record would reach a keyed actor.
 *
 * A copy may return to the topics of an interceptor that has seen its original. Any client can write the headers that name
 * the original, so they are only believed for a user who could also disable the plugin. For others, the two are compared.
 */

import { denyIndirect, onTopic } from '../../src/core/access/indirect.ts';
import { CLUSTER, type Principal, type Security } from '../../src/model/access/access.ts';
import { actorTopicsOf } from '../../src/model/components/keyed-actors.ts';
import { matchesTopic, pluginOfInput, ROUTE_HEADER, UNVERIFIED_ORIGIN } from '../../src/model/components/plugins.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import type { MessageContent, StoredMessage } from '../../src/model/message.ts';
import { addressOf, JOB } from '../../src/model/queues/job.ts';
import { DEAD_LETTER, headerText, PROPERTY, textHeader } from '../../src/records/properties.ts';
import type { RecordHeader } from '../../src/records/record.ts';
import type { BrokerClient } from '../delivery/broker-client.ts';
import type { RecordReader, Waiter } from '../delivery/record-reader.ts';
import type { ShardPlugins } from '../plugins/shard-plugins.ts';

interface GuardTools {
  readonly client: BrokerClient;
  readonly reader: RecordReader;
  readonly security: Security;
  readonly plugins: ShardPlugins | undefined;
}

type Addressed = MessageContent & { readonly topic: TopicId };
/** The topics of one interceptor. */
type Patterns = readonly string[];

/** Where an AMQP dead letter has left an intercepted topic: `TOPIC/PARTITION/OFFSET`. Consumers do not see it. */
const AMQP_ORIGIN = 'amqp.origin';
const TOPIC_OF_COPIES = /^\.(RETRY|DLQ)\.|\.(retry|dlq|results)$/;
const TOPIC_FOR_ACTORS = /^plugin\.[\w-]+\.(inbox|control)$/;
const COPY_MARKS: readonly string[] = [DEAD_LETTER.queue, JOB.outcome, JOB.report];
/** The headers in which a dead letter may differ from its original. */
const REWRITTEN: readonly string[] = [...COPY_MARKS, ROUTE_HEADER, UNVERIFIED_ORIGIN, PROPERTY.expiresAt];
const HISTORY = /^((dlq\.earlier\.)*dlq\.(?!earlier\.)|amqp\.|x-death$|x-(first|last)-death-)/;
const END_KEPT_MS = 1_000;
const POLLING: Waiter = { wake: () => {} };
const UNDECIDED = fault('UNAVAILABLE', 'the plugins or the original of a dead letter are still being loaded');

/** A queue's own topics take copies from every topic that it reads, so a copy's presence there proves nothing. */
function hasSeen(patterns: Patterns, topic: string, { headers }: MessageContent): boolean {
  const isCopy = TOPIC_OF_COPIES.test(topic) && headers.some(({ key }) => COPY_MARKS.includes(key));
  return isCopy ? patterns.includes('*') : matchesTopic(patterns, topic);
}

const textOf = ({ value }: RecordHeader): string => Buffer.from(value ?? []).toString();

/** Where a dead letter's headers say that its original is. */
function originsOf({ headers }: MessageContent): { topic: string; partition: number; offset: number }[] {
  const text = (name: string): string => headerText(headers, name) ?? '';
  const native = [DEAD_LETTER.topic, DEAD_LETTER.partition, DEAD_LETTER.offset].map(text).join('/');
  return [native, text(AMQP_ORIGIN)].flatMap((place) => {
    const [, topic, partition, offset] = /^([^/]+)\/(\d{1,9})\/(\d{1,15})$/.exec(place) ?? [];
    return topic === undefined ? [] : { topic, partition: Number(partition), offset: Number(offset) };
  });
}

function isCopyOf(copy: MessageContent, original: StoredMessage, topic: string): boolean {
  const isAdded = (header: RecordHeader): boolean =>
    REWRITTEN.includes(header.key) ||
    HISTORY.test(header.key) ||
    (header.key === PROPERTY.messageId && textOf(header) === addressOf(topic, original));
  const partsOf = ({ key, value, headers }: MessageContent) => {
    const own = headers.filter((one) => !isAdded(one)).sort((a, b) => Number(a.key > b.key) - Number(a.key < b.key));
    return [key, value, ...own.flatMap((one) => [Buffer.from(one.key), one.value])];
  };
  const [ours, theirs] = [partsOf(copy), partsOf(original)];
  return (
    ours.length === theirs.length &&
    ours.every((part, at) => (part && theirs[at] ? Buffer.compare(part, theirs[at]) === 0 : part === theirs[at]))
  );
}

export class InterceptorGuard {
  readonly #tools: GuardTools;
  /** Recent ends, by log and by the place for which each was requested. Undefined until the response. */
  readonly #ends = new Map<PartitionId | string, number | undefined>();

  constructor(tools: GuardTools) {
    this.#tools = tools;
  }

  /** The interceptors that have not opted out. */
  get guarding(): readonly Patterns[] {
    const hooks = this.#tools.plugins?.hooks();
    return hooks?.intercepts.filter((_, index) => hooks.guardMoves[index]) ?? [];
  }

  get interceptors(): readonly Patterns[] {
    return this.#tools.plugins?.hooks().intercepts ?? [];
  }

  /**
   * Returns null if the user may move `source`, as `copy`. After a retryable fault, ask again. A copy for a plugin's retry
   * topic is marked if its origin is in doubt.
   */
  deny(
    user: Principal | undefined,
    source: Addressed,
    copy: Addressed & { headers: readonly RecordHeader[] },
    waiter = POLLING,
  ): Fault | null {
    if (source.topic === copy.topic) return null;
    const denyFor = (interceptors: readonly Patterns[]) => this.#denyFor(interceptors, user, source, copy, waiter);
    const to = this.#nameOf(copy);
    const plugin = pluginOfInput(to);
    if (plugin === undefined) return denyFor(TOPIC_FOR_ACTORS.test(to) ? this.interceptors : this.guarding);
    const denied = denyFor(this.interceptors);
    const isOpen = to === `plugin.${plugin}.retry` && !this.#tools.client.topics.get(actorTopicsOf(plugin).repartition);
    if (denied === null || denied.retryable || !isOpen) return denied;
    copy.headers = [...copy.headers, textHeader(UNVERIFIED_ORIGIN, 'true')];
    return denyFor(this.guarding);
  }

  #denyFor(
    interceptors: readonly Patterns[],
    user: Principal | undefined,
    source: Addressed,
    copy: Addressed,
    waiter: Waiter,
  ): Fault | null {
    const { security, plugins } = this.#tools;
    const isBehind = plugins?.isHostBehind;
    const bypassed = this.#bypassedBy(interceptors, source, copy);
    if (bypassed.length === 0 && !isBehind) return null;
    const untrusted = denyIndirect(security, user, [{ ...CLUSTER, action: 'alter' }]);
    if (untrusted?.retryable) return untrusted;
    const [from, to] = [this.#nameOf(source), this.#nameOf(copy)];
    // In a plugin's input, the only doubt is whether the headers are true.
    if (untrusted === null && pluginOfInput(to) !== undefined) return null;
    if (isBehind) return UNDECIDED;
    const isSeen =
      untrusted === null
        ? originsOf(copy).some(({ topic }) => bypassed.every((patterns) => matchesTopic(patterns, topic)))
        : this.#haveSeenOriginal(bypassed, user, copy, waiter);
    if (isSeen !== false) return isSeen ? null : UNDECIDED;
    return {
      ...fault(
        'TOPIC_DENIED',
        `moving this message from ${from} to ${to} could bypass an interceptor; publish it to ${to} instead`,
      ),
      hint: 'A publish passes the interceptor. No right allows this move.',
    };
  }

  /** The headers with which an AMQP dead letter can return to its topic, as in a retry loop. */
  withOrigin(source: Addressed & { partition: number; offset: number }, copy: Addressed): readonly RecordHeader[] {
    const topic = this.#nameOf(source);
    if (source.topic === copy.topic || !this.guarding.some((one) => matchesTopic(one, topic))) return copy.headers;
    const origin = textHeader(AMQP_ORIGIN, `${topic}/${source.partition}/${source.offset}`);
    return [...copy.headers.filter(({ key }) => key !== AMQP_ORIGIN), origin];
  }

  #nameOf({ topic }: Addressed): string {
    return this.#tools.client.topics.get(topic)?.name ?? '';
  }

  #bypassedBy(interceptors: readonly Patterns[], source: Addressed, copy: Addressed): readonly Patterns[] {
    if (interceptors.length === 0) return [];
    const [from, to] = [this.#nameOf(source), this.#nameOf(copy)];
    const unseen = interceptors.filter((patterns) => !hasSeen(patterns, from, source));
    if (pluginOfInput(to) === undefined) {
      const isRedrive = to === from.replace(/\.dlq$/, '.retry');
      return unseen.filter((patterns) => matchesTopic(patterns, to) && !(isRedrive && matchesTopic(patterns, from)));
    }
    // The key of such a record can name any topic, so no original vouches for it.
    if (to.endsWith('.repartition')) return [[]];
    // The plugin's handler gets the record as one of the topic that its header names.
    const topics = [to, ...copy.headers.filter(({ key }) => key === DEAD_LETTER.topic).map(textOf)];
    return unseen.filter((patterns) => topics.some((topic) => matchesTopic(patterns, topic)));
  }

  /** Undefined while the original is being read. */
  #haveSeenOriginal(
    interceptors: readonly Patterns[],
    user: Principal | undefined,
    copy: MessageContent,
    waiter: Waiter,
  ): boolean | undefined {
    const { client, security } = this.#tools;
    for (const { topic, partition, offset } of originsOf(copy)) {
      const log = client.topics.get(topic)?.partitions[partition];
      if (log === undefined || !interceptors.every((patterns) => matchesTopic(patterns, topic))) continue;
      if (denyIndirect(security, user, [onTopic('read', topic)]) !== null) continue;
      const original = this.#lookup(log, offset, waiter);
      if (original === 'loading') return undefined;
      if (original === 'end' || 'next' in original || !isCopyOf(copy, original, topic)) continue;
      if (interceptors.every((patterns) => hasSeen(patterns, topic, original))) return true;
    }
    return false;
  }

  /** The reader would wait for ever for a forged offset beyond the end of the log. */
  #lookup(log: PartitionId, offset: number, waiter: Waiter): ReturnType<RecordReader['lookup']> {
    const { client, reader } = this.#tools;
    const place = `${log}/${offset}`;
    const end = this.#ends.get(place);
    if (offset < (end ?? this.#ends.get(log) ?? 0)) {
      const found = reader.lookup(log, offset, waiter);
      return found === 'end' ? 'loading' : found;
    }
    if (this.#ends.has(place)) return end === undefined ? 'loading' : 'end';
    this.#ends.set(place, undefined);
    client.find(log, 'end', (response) => {
      for (const key of [log, place]) {
        if (response.type === 'found') this.#ends.set(key, response.offset);
        client.after(END_KEPT_MS, () => this.#ends.delete(key));
      }
    });
    return 'loading';
  }
}
