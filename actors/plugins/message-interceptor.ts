/** Passes single messages through interceptors and schema validation, in one call per topic and turn. */

import type { Context } from '../../runtime/actor.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import { contentBytes, type NewMessage } from '../../src/model/message.ts';
import { BATCH_HEADER_BYTES } from '../../src/records/batch.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import { Records } from '../../src/records/record.ts';
import { INTERCEPT_MS_MAX, type InterceptCall, type PluginOutcome, type Rejection } from './contract.ts';
import type { ShardPlugins } from './shard-plugins.ts';
import { TopicOrder } from './topic-order.ts';

const CALL_BYTES_MAX = 512 * KIB;
/** Keeps a stalled plugin from using up the memory of other topics' messages. */
const TOPIC_BYTES_MAX = 24 * MIB;
const MESSAGE_OVERHEAD_BYTES = 500;

type Then = (result: Result<NewMessage>) => void;

interface Group {
  /** Null if the messages only wait for earlier ones of their topic. */
  readonly call: InterceptCall | null;
  readonly origins: [index: number, origin: RecordOrigin][];
  readonly entries: { readonly message: NewMessage; readonly done: Then }[];
  bytes: number;
}

export interface MessageInterceptorTools {
  readonly plugins: ShardPlugins;
  readonly context: Context<never>;
  readonly crc32c: Crc32c;
}

export class MessageInterceptor {
  readonly #tools: MessageInterceptorTools;
  readonly #fromPlugin: boolean;
  readonly #order = new TopicOrder();
  readonly #open = new Map<TopicId, Group>();
  readonly #pendingBytes = new Map<TopicId, number>();

  /** @param fromPlugin plugins need their own instance, or an interceptor that publishes would wait for itself. */
  constructor(tools: MessageInterceptorTools, fromPlugin: boolean) {
    this.#tools = tools;
    this.#fromPlugin = fromPlugin;
  }

  /** False if {@link applies} is false for every topic. */
  get active(): boolean {
    return this.#pendingBytes.size > 0 || this.#tools.plugins.mayIntercept;
  }

  /** Whether a message to this topic must go through {@link add}. */
  applies(topic: TopicId, name: string): boolean {
    const { plugins } = this.#tools;
    return this.#pendingBytes.has(topic) || plugins.interceptCall(name, true, this.#fromPlugin) !== null;
  }

  /** Accepted messages of a topic reach `done` in order. Call {@link flush} at the end of the turn. */
  add(message: NewMessage, name: string, origin: RecordOrigin, done: Then): void {
    const { topic } = message;
    const pending = this.#pendingBytes.get(topic) ?? 0;
    if (pending >= TOPIC_BYTES_MAX) {
      done(failed('OVERLOADED', `too many messages are waiting for the interceptors of ${name}`));
      return;
    }
    const bytes = MESSAGE_OVERHEAD_BYTES + contentBytes(message);
    this.#pendingBytes.set(topic, pending + bytes);
    const group = this.#open.get(topic) ?? {
      call: this.#tools.plugins.interceptCall(name, true, this.#fromPlugin),
      origins: [],
      entries: [],
      bytes: 0,
    };
    this.#open.set(topic, group);
    if (group.origins.at(-1)?.[1] !== origin) group.origins.push([group.entries.length, origin]);
    group.entries.push({ message, done });
    group.bytes += bytes;
    if (group.bytes >= CALL_BYTES_MAX) this.#send(topic, group);
  }

  flush(): void {
    for (const [topic, group] of this.#open) this.#send(topic, group);
  }

  #send(topic: TopicId, group: Group): void {
    const { plugins, context, crc32c } = this.#tools;
    this.#open.delete(topic);
    const ready = this.#order.enter(topic);
    const finish = (outcome: PluginOutcome<Rejection[]>): void => ready(() => this.#finish(topic, group, outcome));
    if (group.call === null) {
      finish({ result: ok([]) });
      return;
    }
    const builder = new BatchBuilder();
    const copies: [number, string][] = [];
    for (const [index, { message }] of group.entries.entries()) {
      if (message.copiedFrom !== undefined) copies.push([index, message.copiedFrom]);
      const { key, value, headers, timestamp = -1 } = message;
      // An invalid timestamp is refused later, when the message is admitted.
      builder.add(Number.isSafeInteger(timestamp) && timestamp >= 0 ? timestamp : context.now(), key, value, headers);
    }
    plugins.call(
      context,
      {
        call: { ...group.call, origins: group.origins, copies, timeoutMs: INTERCEPT_MS_MAX },
        payload: builder.finish(crc32c),
      },
      context.monotonic() + INTERCEPT_MS_MAX,
      finish,
    );
  }

  #finish(topic: TopicId, group: Group, { result, batch }: PluginOutcome<Rejection[]>): void {
    const pending = (this.#pendingBytes.get(topic) as number) - group.bytes;
    if (pending === 0) this.#pendingBytes.delete(topic);
    else this.#pendingBytes.set(topic, pending);
    const reasons = new Map(result.ok ? result.value.map(([index, reason]) => [index, reason]) : []);
    const changed = batch && new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
    for (const [index, { message, done }] of group.entries.entries()) {
      const reason = reasons.get(index);
      changed?.next();
      if (!result.ok) done(result);
      else if (reason !== undefined) done(failed('REJECTED_RECORD', reason));
      else
        done(ok(changed ? { ...message, key: changed.key, value: changed.value, headers: changed.headers } : message));
    }
  }
}
