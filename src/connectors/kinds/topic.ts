/** Writes to local topics, in one transaction with the offset. */
import type { ReceivedMessage } from '../../plugins/index.ts';
import { text } from '../../settings/parsers.ts';
import { type ConnectorRecord, defineSink, type Evaluate, optional, required, topicName } from '../kind.ts';
import { Expression } from '../map/expression.ts';

/** The broker's own headers that describe the message's place in its source topic. */
const PLACE = /^callboard(-route$|\.ticket)/;

function headersOf({ message }: ConnectorRecord): ReceivedMessage['headers'] {
  if (message.headers.length === 0) return message.headers;
  return message.headers.filter(({ key }) => !PLACE.test(key));
}

/** Returns each record's result as text, undefined if it has none or null, or an error. */
async function textsOf(evaluate: Evaluate, records: readonly ConnectorRecord[], stopAt: (offset: number) => void) {
  const texts: (string | undefined | Error)[] = [];
  while (texts.length < records.length) {
    for (const outcome of await evaluate(records.slice(texts.length))) {
      if (typeof outcome === 'string') texts.push(new Error(outcome));
      else if (outcome.length > 1) texts.push(new Error(`it has ${outcome.length} results; expected one`));
      else if (outcome[0] === 'null') texts.push(undefined);
      else texts.push(outcome[0]?.startsWith('"') ? JSON.parse(outcome[0]) : outcome[0]);
    }
    const unread = records[texts.length];
    if (unread === undefined || unread.message === records[0]?.message) continue;
    // The expression is slow, so the rest is left for the next call.
    stopAt(unread.message.offset);
    return texts.slice(0, texts.length - unread.index);
  }
  return texts;
}

export const topicSink = defineSink({
  options: { name: required(topicName(true)), route: optional(text), key: optional(text) },
  shorthand: 'name',
  commits: 'transactions',
  writes: ({ name }) => [name],

  async check({ name, route, key }, refuse) {
    if (name.endsWith('*') && route === undefined) refuse('name', 'ends in *, so it needs route');
    if (!name.endsWith('*') && route !== undefined)
      refuse('route', 'needs a name that is a prefix followed by *, such as alarms.*');
    for (const [option, expression] of Object.entries({ route, key })) {
      const problem = expression === undefined ? undefined : await Expression.problemOf(expression);
      if (problem !== undefined) refuse(option, problem);
    }
  },

  async start({ name, route, key }, context) {
    const [routeOf, keyOf] = await Promise.all(
      [route, key].map((one) => (one === undefined ? one : context.compile(one))),
    );
    return {
      open: () => ({
        async write(all, { publish, refuse, stopAt }) {
          // A missing topic holds the connector back. One that a message has chosen makes that message a dead letter.
          if (routeOf === undefined && all.length > 0) await context.findTopic(name);
          const routes = routeOf && (await textsOf(routeOf, all, stopAt));
          const keys = keyOf && (await textsOf(keyOf, all.slice(0, routes?.length), stopAt));
          const count = (keys ?? routes ?? all).length;
          for (let index = 0; index < count; index++) {
            const record = all[index] as ConnectorRecord;
            const { message, value } = record;
            const suffix = routes?.[index] ?? '';
            const newKey = keys?.[index] ?? message.key;
            const topic = routes ? name.slice(0, -1) + suffix : name;
            const timestamp = message.timestamp < 0 ? context.now() : message.timestamp;
            if (suffix instanceof Error) refuse(message, `route: ${suffix.message}`);
            else if (newKey instanceof Error) refuse(message, `key: ${newKey.message}`);
            else if (routes && routes[index] === undefined)
              refuse(message, `route: it has no result${message.value === null ? ' for a tombstone; use $key' : ''}`);
            else if (routes && (suffix === '' || topicName().parse(topic) === undefined))
              refuse(
                message,
                `route: its result is ${JSON.stringify(suffix.slice(0, 250))}; expected the end of a topic name`,
              );
            else publish({ topic, key: newKey, value, headers: headersOf(record), timestamp }, message);
          }
        },
      }),
    };
  },
});
