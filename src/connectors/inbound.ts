/** Passes the messages of a source through the rule to local topics. */
import { ReceivedMessage } from '../client/received-message.ts';
import { DEAD_LETTER } from '../model/properties.ts';
import type { OutgoingMessage, SingletonContext } from '../plugins/index.ts';
import type { Definition } from './definition.ts';
import type { Engine } from './engine.ts';
import type { InboundMessage, SinkKind } from './kind.ts';

/** These refuse one message. Any other error, such as a missing topic, would refuse them all. */
const REFUSALS = ['REJECTED_RECORD', 'INVALID_RECORD', 'BATCH_TOO_LARGE', 'INVALID_TIMESTAMP', 'INVALID_OPTION'];
const HISTORY: ReadonlySet<string> = new Set(Object.values(DEAD_LETTER));

const bytesOf = (payload: OutgoingMessage['value']): Buffer | null => {
  if (payload === null || payload === undefined) return null;
  return typeof payload === 'string'
    ? Buffer.from(payload)
    : Buffer.from(payload.buffer, payload.byteOffset, payload.length);
};

export function receivedOf(message: InboundMessage, topic: string, now: number, offset = -1): ReceivedMessage {
  const { headers = [] } = message;
  const entries = Array.isArray(headers) || headers instanceof Map ? [...headers] : Object.entries(headers);
  return new ReceivedMessage({
    ...{
      topic: message.topic ?? topic,
      partition: message.partition ?? -1,
      offset,
      timestamp: message.timestamp ?? now,
    },
    ...{ key: bytesOf(message.key), value: bytesOf(message.value) },
    headers: entries.map((entry) => {
      const [key, value] = Array.isArray(entry) ? entry : [entry.key, entry.value];
      return { key, value: bytesOf(value) };
    }),
  });
}

export async function runSource(
  engine: Engine,
  { kind, options, topic }: NonNullable<Definition['source']>,
  context: SingletonContext<never, unknown>,
): Promise<void> {
  const { signal, healthy } = context;
  const deadLetter = (message: ReceivedMessage, reason: unknown): Promise<void> => {
    const { topic, key, value, headers } = message;
    return context.deadLetter({ topic, key, value, headers }, engine.describe(reason));
  };
  /** Resolves with the publishes once all have been started, in order. */
  const begin = async (messages: readonly ReceivedMessage[]): Promise<Promise<unknown>[]> => {
    const publishes: Promise<unknown>[] = [];
    for (let rest = messages; rest.length > 0; ) {
      // Bounds the memory of a map that yields much more than it reads.
      await Promise.all(publishes.splice(0));
      const { count, records, filtered, refused } = await engine.rule.apply(rest, context);
      rest = rest.slice(count);
      const sent = records.map(({ message, value }) => {
        const { topic, key, headers, timestamp, partition } = message;
        const output = { topic, key, value, headers, timestamp, ...(partition >= 0 && { partition }) };
        return context.publish(output).catch((error) => {
          if (!REFUSALS.includes(error?.code)) throw error;
          refused.set(message, error.message);
        });
      });
      const finish = async (): Promise<void> => {
        await Promise.all(sent);
        for (const [message, reason] of refused) await deadLetter(message, reason);
        context.count('written', count - filtered.length - refused.size);
        context.count('filtered', filtered.length);
      };
      publishes.push(finish());
    }
    return publishes;
  };
  let begun: Promise<unknown> = Promise.resolve();
  let finished: Promise<unknown> = Promise.resolve();
  const deliver = async (given: readonly InboundMessage[]): Promise<void> => {
    const now = context.now();
    const messages = given.map((message) => receivedOf(message, topic ?? '', now));
    const publishes = begun.then(() => begin(messages));
    begun = publishes;
    finished = Promise.all([finished, publishes.then((all) => Promise.all(all))]).then(() => undefined);
    await finished;
  };
  await kind.run(options, { ...engine.contextOf(context), signal, topic, deliver, connected: healthy });
}

/** The sink of a source's retry topic, which gets the dead letters that are sent back. */
export const redeliveryOf = ({ source, writes }: Definition): SinkKind => ({
  options: {},
  commits: 'transactions',
  start: () => ({
    open: () => ({
      write(records, { publish }) {
        for (const { message, value, topic: given } of records) {
          // A client that may write the retry topic also chooses the header that names the topic.
          const isOwn = writes.some((one) => (one.endsWith('*') ? given.startsWith(one.slice(0, -1)) : given === one));
          const topic = isOwn ? given : (source?.topic ?? (writes[0] as string));
          const headers = message.headers.filter(({ key }) => !HISTORY.has(key));
          publish({ topic, key: message.key, value, headers }, message);
        }
      },
    }),
  }),
});
