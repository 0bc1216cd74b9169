/** Passes the messages of a source through the rule to local topics. */
import { ReceivedMessage } from '../client/received-message.ts';
import { matchesTopic } from '../model/components/plugins.ts';
import { JOB } from '../model/queues/job.ts';
import type { SingletonContext } from '../plugins/index.ts';
import { toBuffer } from '../plugins/worker/records.ts';
import type { SingletonInternals } from '../plugins/worker/singleton.ts';
import { isRetained } from '../protocols/mqtt/records.ts';
import type { Definition } from './definition.ts';
import type { Engine } from './engine.ts';
import type { ConnectorContext, ConnectorRecord, InboundMessage, Passed, SinkKind } from './kind.ts';
import { noticeOf } from './notice.ts';

/** These refuse one message. Any other error, such as a missing topic, would refuse them all. */
const REFUSALS = ['REJECTED_RECORD', 'INVALID_RECORD', 'BATCH_TOO_LARGE', 'INVALID_TIMESTAMP', 'INVALID_OPTION'];
const EMPTY = Buffer.alloc(0);

export function receivedOf(message: InboundMessage, topic: string, now: number, offset = -1): ReceivedMessage {
  const { headers = [] } = message;
  const entries = Array.isArray(headers) || headers instanceof Map ? [...headers] : Object.entries(headers);
  return new ReceivedMessage({
    topic: message.topic ?? topic,
    partition: message.partition ?? -1,
    offset,
    timestamp: message.timestamp ?? now,
    ...{ key: toBuffer(message.key), value: toBuffer(message.value) },
    headers: entries.map((entry) => {
      const [key, value] = Array.isArray(entry) ? entry : [entry.key, entry.value];
      return { key, value: toBuffer(value) };
    }),
  });
}

/** Compaction needs a tombstone to delete a key, and MQTT an empty message. */
function storedValue({ isDeletion, value, message }: ConnectorRecord, isCompacted: boolean): Buffer | null {
  if (!isDeletion) return value;
  return !isCompacted && isRetained(message.headers) ? EMPTY : null;
}

/** The first message, and the following ones until their values have `bytesMax`. */
function leading(messages: readonly ReceivedMessage[], bytesMax: number): readonly ReceivedMessage[] {
  let count = 0;
  for (let bytes = 0; count < messages.length && bytes < bytesMax; count++)
    bytes += messages[count]?.value?.length ?? 0;
  return messages.slice(0, count);
}

export async function runSource(
  engine: Engine,
  { kind, options, topic }: NonNullable<Definition['source']>,
  context: SingletonContext<never, unknown>,
): Promise<void> {
  const { signal, healthy, internals } = context as typeof context & { readonly internals: SingletonInternals };
  const { unmatched, deadLetterTopic } = engine.definition;
  const shared = engine.contextOf(context);
  const describe = (reason: unknown): string => engine.describe(reason);
  const [waitable, waiting] = [new WeakSet<ReceivedMessage>(), new WeakSet<ReceivedMessage>()];
  const store = ({ topic, key, value, headers, timestamp }: ReceivedMessage, reason: unknown): Promise<void> =>
    context.deadLetter({ topic, key, value, headers, timestamp }, describe(reason));
  const leaveOut = async (message: ReceivedMessage, reason: unknown): Promise<void> => {
    context.log.warn(`a message is too large for a dead letter: ${describe(reason)}`);
    if (waitable.has(message)) waiting.add(message);
    else await store(noticeOf(message, 'the message was too large to be kept'), reason);
  };
  const deadLetter = (message: ReceivedMessage, reason: unknown): Promise<void> =>
    store(message, reason).catch((error) =>
      error?.code === 'BATCH_TOO_LARGE' ? leaveOut(message, reason) : Promise.reject(error),
    );
  const apply = async (messages: readonly ReceivedMessage[]): Promise<Passed> => {
    const applied = await engine.rule.apply(messages, context, unmatched === 'delete' ? 'retracted' : 'passed');
    const deletion = applied.records.find(({ isDeletion }) => isDeletion);
    if (deletion === undefined) return applied;
    const isCompacted = await shared.isCompacted(deletion.topic);
    const records = applied.records
      .filter(({ isRetraction, message }) => !isRetraction || isCompacted || isRetained(message.headers))
      .map((record) => ({ message: record.message, value: storedValue(record, isCompacted) }));
    return { ...applied, records };
  };
  const publish = async ({ count, records, filtered, refused }: Passed): Promise<void> => {
    await Promise.all(
      records.map(({ message, value }) => {
        const { topic, key, headers, timestamp, partition } = message;
        const output = { topic, key, value, headers, timestamp, ...(partition >= 0 && { partition }) };
        return context.publish(output).catch((error) => {
          if (!REFUSALS.includes(error?.code)) throw error;
          refused.set(message, error.message);
        });
      }),
    );
    for (const [message, reason] of refused) await deadLetter(message, reason);
    const dropped = filtered.filter((message) => !refused.has(message)).length;
    context.count('written', count - dropped - refused.size);
    context.count('filtered', dropped);
  };
  const deliver = async (given: readonly InboundMessage[]): Promise<InboundMessage[]> => {
    const now = context.now();
    const messages = given.map((message) => receivedOf(message, topic ?? '', now));
    let rest: ReceivedMessage[] = [];
    let isStopped = false;
    for (const [index, message] of messages.entries()) {
      const { excess, canWait } = given[index] as InboundMessage;
      if (canWait) waitable.add(message);
      if (isStopped) waiting.add(message);
      else if (excess) await leaveOut(message, excess);
      else rest.push(message);
      isStopped = waiting.has(message);
    }
    while (rest.length > 0) {
      const passed = await apply(leading(rest, internals.publisher.batchBytesMax));
      await internals.whenReleased((rest[0] as ReceivedMessage).topic, () => publish(passed));
      rest = rest.slice(passed.count);
    }
    return given.filter((_, index) => waiting.has(messages[index] as ReceivedMessage));
  };
  const direct = { ...internals, apply, deadLetter, deadLetterTopic, describe };
  await kind.run(options, { ...shared, signal, topic, deliver, connected: healthy, direct });
}

/** The records of one call are of one topic. */
const areCompacted = async ([first]: readonly ConnectorRecord[], context: ConnectorContext): Promise<boolean> =>
  first !== undefined && context.isCompacted(first.topic);

/** The sink of a source's retry topic, which gets the dead letters that are sent back. */
export const redeliveryOf = ({ source, writes }: Definition): SinkKind => ({
  options: {},
  commits: 'transactions',
  start: (_options, context) => ({
    async keysOf(records) {
      const isCompacted = await areCompacted(records, context);
      return records.map(({ message }) =>
        isCompacted || isRetained(message.headers) ? message.key?.toString('latin1') : undefined,
      );
    },
    open: () => ({
      async write(records, { publish, refuse }) {
        const isCompacted = await areCompacted(records, context);
        for (const record of records) {
          const { message } = record;
          const { key, headers, timestamp } = message;
          // A client that may write the retry topic also chooses the header that names the topic.
          const isOwn = matchesTopic(writes, record.topic);
          const topic = isOwn ? record.topic : (source?.topic ?? (writes[0] as string));
          if (!isOwn && source?.kind.choosesTopics)
            refuse(message, `topic ${record.topic} is not among the connector's topics`);
          // The dead letter of a delayed job has the time at which it is due.
          else if (source?.kind.choosesTopics && timestamp > context.now() && message.header(JOB.name) !== undefined)
            refuse(message, `the job is due at ${new Date(timestamp).toJSON()}; redrive it after that`);
          else publish({ topic, key, value: storedValue(record, isCompacted), headers, timestamp }, message);
        }
      },
    }),
  }),
});
