/** Writes to local topics, in one transaction with the offset. */
import { createHash } from 'node:crypto';
import { MIB } from '../../model/limits.ts';
import type { ReceivedMessage } from '../../plugins/index.ts';
import { boolean, oneOf, text } from '../../settings/parsers.ts';
import {
  type ConnectorContext,
  type ConnectorRecord,
  defineSink,
  NEEDS_KEY,
  optional,
  required,
  topicName,
  type Version,
  type WriteContext,
} from '../kind.ts';
import { Expression } from '../map/expression.ts';
import { requiredInputsOf } from '../map/functions.ts';

/** The broker's own headers that describe the message's place in its source topic. */
const PLACE = /^callboard(-route$|\.writer$|\.ticket)/;
const KEYS_MIB_MAX = 2_047;

function headersOf({ message }: ConnectorRecord): ReceivedMessage['headers'] {
  if (message.headers.length === 0) return message.headers;
  return message.headers.filter(({ key }) => !PLACE.test(key));
}

/** An expression's result as text, undefined if it has none or null, or why it has failed. */
type Text = string | undefined | Error;
type TextsOf = (records: readonly ConnectorRecord[]) => Promise<Text[]>;

interface Place {
  readonly topic: string;
  readonly key: Buffer | string | null;
}

/** The flag says that a deletion's topic is keyed. */
type Placed = readonly [ConnectorRecord, Place | string, boolean];

const textOf = (json = 'null'): Text => (json === 'null' ? undefined : json[0] === '"' ? JSON.parse(json) : json);

/** The function covers the records of at least the first message, and stops between messages if the expression is slow. */
async function compileTexts(expression: string, context: ConnectorContext): Promise<TextsOf> {
  const [evaluate, inputs] = await Promise.all([context.compile(expression), requiredInputsOf(expression)]);
  const needsValue = ['$', 'text', 'base64'].some((name) => inputs.has(name));
  return async (records) => {
    const texts: Text[] = [];
    while (texts.length < records.length && records[texts.length]?.message === records[0]?.message)
      for (const outcome of await evaluate(records.slice(texts.length))) {
        const { isDeletion, source } = records[texts.length] as ConnectorRecord;
        // An expression such as `"id-" & id` has a result without its field, but not that of the deleted record.
        if ((source.isDeletion && needsValue) || (isDeletion && inputs.has('result'))) texts.push(undefined);
        else if (typeof outcome === 'string') texts.push(new Error(outcome));
        else
          texts.push(
            outcome.length > 1 ? new Error(`it has ${outcome.length} results; expected one`) : textOf(outcome[0]),
          );
      }
    const unread = records[texts.length]?.message;
    return unread === undefined
      ? texts
      : texts.slice(
          0,
          records.findIndex(({ message }) => message === unread),
        );
  };
}

/** Returns, for the first records, where each goes or why it is refused. */
async function placesOf(
  all: readonly ConnectorRecord[],
  name: string,
  routeOf?: TextsOf,
  keyOf?: TextsOf,
): Promise<(Place | string)[]> {
  const routes = await routeOf?.(all);
  const keys = await keyOf?.(all.slice(0, routes?.length));
  return all.slice(0, (keys ?? routes)?.length).map(({ message, isDeletion, mappedKey }, index) => {
    const [suffix, key] = [routes?.[index], mappedKey ? textOf(mappedKey.json) : keys?.[index]];
    const topic = routes ? name.slice(0, -1) + suffix : name;
    if (suffix instanceof Error) return `route: ${suffix.message}`;
    if (key instanceof Error) return `key: ${key.message}`;
    if (routes && suffix === undefined)
      return `route: it has no result${isDeletion ? ' for a tombstone; use $key' : ''}`;
    if (routes && (suffix === '' || topicName().parse(topic) === undefined))
      return `route: its result is ${JSON.stringify(suffix?.slice(0, 250))}; expected the end of a topic name`;
    if (keys && key === undefined && isDeletion && message.key !== null)
      return 'key: it has no result for a tombstone; use $key or tombstoneKey';
    return { topic, key: key ?? message.key };
  });
}

/** A message without a key has no other versions. */
function ownerOf(connector: string, { topic, origin, message: { key } }: ConnectorRecord): string {
  const hash = createHash('sha256').update(
    `${connector} ${topic} ${key === null ? `${origin.partition}/${origin.offset}` : ''} `,
  );
  return hash
    .update(key ?? '')
    .digest()
    .toString('base64url', 0, 12);
}

export const topicSink = defineSink({
  options: {
    name: required(topicName(true)),
    route: optional(text),
    key: optional(text),
    keyed: optional(boolean),
    formerKeys: optional(oneOf('delete', 'keep')),
  },
  shorthand: 'name',
  commits: 'transactions',
  writes: ({ name }) => [name],
  takesTombstoneKey: ({ key }) => key !== undefined,

  async check({ name, route, key, keyed, formerKeys }, refuse) {
    if (formerKeys === 'delete' && (keyed === false || (route ?? key) === undefined))
      refuse('formerKeys', 'delete needs a keyed target with key or route');
    if (name.endsWith('*') && route === undefined) refuse('name', 'ends in *, so it needs route');
    if (!name.endsWith('*') && route !== undefined)
      refuse('route', 'needs a name that is a prefix followed by *, such as alarms.*');
    for (const [option, expression] of Object.entries({ route, key })) {
      const problem = expression === undefined ? undefined : await Expression.problemOf(expression);
      if (problem !== undefined) refuse(option, problem);
    }
  },

  async start({ name, route, key, keyed, formerKeys }, context) {
    const [routeOf, keyOf] = await Promise.all(
      [route, key].map((one) => (one === undefined ? one : compileTexts(one, context))),
    );
    const isKeyed = async (topic: string): Promise<boolean> => keyed ?? context.isCompacted(topic);
    const bytesMax = MIB * Math.min(KEYS_MIB_MAX, Math.ceil(context.settings['plugin.memory'] / 4 / MIB));
    const onFull = (): void => {
      if (formerKeys === 'delete')
        throw new Error(`formerKeys: the target's keys need more than ${bytesMax / MIB} MiB; raise plugin.memory`);
      context.gauge('keys_exceed_memory', 1);
    };
    const followsKeys = async (topic: string): Promise<boolean> => {
      if ((route ?? key) === undefined || keyed === false || formerKeys === 'keep') return false;
      return (formerKeys === 'delete' || (await context.isCompacted(topic))) && (route !== undefined || isKeyed(name));
    };
    const stampOf = (record: ConnectorRecord) => ({
      headers: headersOf(record),
      timestamp: record.message.timestamp < 0 ? context.now() : record.message.timestamp,
    });
    // Compaction would keep the empty message that clears a retained one.
    const outputOf = (record: ConnectorRecord, { topic, key }: Place, isKeyedTopic: boolean) => ({
      topic,
      key,
      value: record.isDeletion && isKeyedTopic ? null : record.value,
      ...stampOf(record),
    });
    const versionsOf = (placed: readonly Placed[], { refuse, skip }: WriteContext): Version[] => {
      const versions: Version[] = [];
      for (const [record, place, isKeyedTopic] of placed) {
        const { message, isRetraction, isDeletion } = record;
        // A deletion needs no place of its own if the key's earlier records are known.
        const onEmpty = (hasClaims: boolean) =>
          typeof place === 'string' && !isRetraction && !hasClaims ? refuse(message, place) : skip(message);
        if (versions.at(-1)?.source !== message)
          versions.push({
            source: message,
            owner: ownerOf(context.name, record),
            outputs: [],
            isOutranked: false,
            tombstone: stampOf(record),
            onEmpty,
          });
        const version = versions.at(-1) as Version;
        version.isOutranked ||= record.isOutranked === true;
        if (message.key === null && formerKeys === 'delete') refuse(message, NEEDS_KEY);
        else if (typeof place === 'string') {
          if (!isDeletion) refuse(message, place);
        } else if (isKeyedTopic || !isRetraction) version.outputs.push(outputOf(record, place, isKeyedTopic));
      }
      return versions;
    };
    return {
      followsKeys,
      async keysOf(records) {
        if (keyed === false || (routeOf === undefined && !(await isKeyed(name)))) return [];
        const keys: (string | undefined)[] = [];
        const known = new Map<string, boolean>();
        while (keys.length < records.length)
          for (const place of await placesOf(records.slice(keys.length), name, routeOf, keyOf)) {
            const { topic = '', key = null } = typeof place === 'string' ? {} : place;
            if (!known.has(topic)) known.set(topic, await isKeyed(topic));
            keys.push(key !== null && known.get(topic) ? `${topic} ${Buffer.from(key).toString('latin1')}` : undefined);
          }
        return keys;
      },
      open: () => ({
        async write(records, writing) {
          // A missing topic holds the connector back. One that a message has chosen makes that message a dead letter.
          if (routeOf === undefined && records.length > 0) await context.findTopic(name);
          const places = await placesOf(records, name, routeOf, keyOf);
          const unread = records[places.length];
          if (unread !== undefined) writing.stopAt(unread.message.offset);
          const placed: Placed[] = [];
          const known = new Map<string, boolean>();
          for (const [index, place] of places.entries()) {
            const record = records[index] as ConnectorRecord;
            const topic = record.isDeletion && typeof place !== 'string' ? place.topic : '';
            if (topic && !known.has(topic)) known.set(topic, await isKeyed(topic));
            placed.push([record, place, known.get(topic) ?? false]);
          }
          if (writing.publishVersions && records[0] && (await followsKeys(records[0].topic)))
            return writing.publishVersions({ name, keyed, bytesMax, onFull }, versionsOf(placed, writing));
          for (const [record, place, isKeyedTopic] of placed)
            if (typeof place === 'string') writing.refuse(record.message, place);
            else writing.publish(outputOf(record, place, isKeyedTopic), record.message);
        },
      }),
    };
  },
});
