/** Reads what the broker holds at the end of a chaos run, and finds the messages that the program has reported as sent. */

import { tryParseJson } from '../../../base/json.ts';
import type { Client, Message } from '../../../client/index.ts';
import { isInternal } from '../../../model/topics/topic.ts';
import type { Options } from '../options.ts';

type Content = Pick<Message, 'key' | 'value' | 'headers'>;

/** These topics hold only copies of the records of others. */
const COPIES = /^\.(RETRY|DLQ)\.|\.(retry|dlq|results|retained)$/;
const DEPTH_MAX = 16;
const SCHEDULED_MAX = 1_000_000;
/** Longer than the minute for which the transaction of a killed Kafka producer holds readers up. */
const READ_MS_MIN = 90_000;

export const textOfRecord = ({ key, value, headers }: Content): string =>
  [value, key, ...headers.map((header) => header.value)].map((bytes) => bytes?.toString('latin1')).join('\n');

/** Yields the committed records of the topic, up to its present end. */
export async function* readToEnd(
  client: Client,
  topic: string,
  { signal, waitMsMax }: Options,
): AsyncGenerator<Message> {
  const ends = await client.admin().offsets(topic, 'end', { signal });
  const reader = client.reader({ topic, from: 'begin' });
  try {
    await reader.open({ signal });
    let progressAt = performance.now();
    while (ends.some(({ partition, offset }) => (reader.positions().get(partition) ?? 0) < offset)) {
      const records = await reader.poll({ waitMs: 200, ...(signal && { signal }) });
      yield* records;
      if (records.length > 0) progressAt = performance.now();
      else if (performance.now() - progressAt > Math.max(READ_MS_MIN, waitMsMax))
        throw new Error(`the topic ${topic} could not be read to its end; a transaction may still be open`);
    }
  } finally {
    await reader.close();
  }
}

/** Every text that could be the record's id, with the name of the field that has it. */
function* fieldsOf({ key, value, headers }: Content): Generator<[field: string, text: string]> {
  yield* partsOf('key', key?.toString() ?? '');
  for (const header of headers) yield* partsOf(`header ${header.key}`, header.value?.toString() ?? '');
  const text = value?.toString() ?? '';
  // Quoted, a long number keeps its digits.
  const json = tryParseJson(
    text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g, (all, number) => (number ? `"${all}"` : all)),
  );
  if (json === undefined) return yield* partsOf('text', text);
  yield ['text', text.trim()];
  yield* leavesOf(json, '', 0);
}

function* leavesOf(json: unknown, path: string, depth: number): Generator<[string, string]> {
  if (typeof json === 'string') yield* partsOf(path, json);
  else if (typeof json === 'object' && json !== null && depth < DEPTH_MAX)
    for (const [name, inner] of Object.entries(json))
      yield* leavesOf(inner, `${path}.${Array.isArray(json) ? '' : name}`, depth + 1);
}

function* partsOf(field: string, text: string): Generator<[string, string]> {
  yield [field, text.trim()];
  for (const [index, word] of (text.match(/[\p{L}\p{N}_-]+/gu) ?? []).entries()) yield [`${field} word ${index}`, word];
}

/** An id of this length does not occur by chance, so it counts wherever it stands, as in Avro or Protobuf. */
const DISTINCT_CHARS = 10;

/** Counts the records of one topic that have each id. A short id such as 17 counts only in the field that has most of the ids. */
export class IdCounter {
  readonly #ids: ReadonlySet<string>;
  readonly #lengths: readonly number[];
  readonly #byField = new Map<string, Map<string, number>>();
  readonly #anywhere = new Set<string>();

  constructor(ids: ReadonlySet<string>) {
    this.#ids = ids;
    this.#lengths = [...new Set([...ids].map(({ length }) => length))]
      .filter((length) => length >= DISTINCT_CHARS)
      .sort((a, b) => b - a);
  }

  add(record: Content): void {
    let isFound = false;
    for (const [field, text] of fieldsOf(record)) {
      if (!this.#ids.has(text)) continue;
      const counts = this.#byField.get(field) ?? new Map<string, number>();
      this.#byField.set(field, counts.set(text, (counts.get(text) ?? 0) + 1));
      if (!/^\d{1,9}$/.test(text)) this.#anywhere.add(text);
      isFound = true;
    }
    const text = isFound ? '' : (record.value?.toString() ?? '');
    for (let at = 0; at < text.length; at++) {
      const length = this.#lengths.find((one) => this.#ids.has(text.slice(at, at + one)));
      if (length !== undefined) this.#anywhere.add(text.slice(at, at + length));
    }
  }

  get counts(): ReadonlyMap<string, number> {
    const [best = []] = [...this.#byField.values()].sort((one, other) => other.size - one.size);
    return new Map([...[...this.#anywhere].map((id) => [id, 1] as const), ...best]);
  }
}

/** For each id that the broker has, the most records that one topic has of it. */
export async function countStored(
  client: Client,
  ids: ReadonlySet<string>,
  isOwn: (record: Message) => boolean,
  options: Options,
): Promise<Map<string, number>> {
  const stored = new Map<string, number>();
  const count = async (records: Iterable<Content> | AsyncIterable<Message>): Promise<void> => {
    const counter = new IdCounter(ids);
    for await (const record of records) if (!('offset' in record && isOwn(record as Message))) counter.add(record);
    for (const [id, times] of counter.counts) stored.set(id, Math.max(times, stored.get(id) ?? 0));
  };
  // A delayed message moves to its topic, so the topics come second.
  await count(await client.admin().scheduled.list({ limit: SCHEDULED_MAX }));
  const names = (await client.admin().listTopics()).map(({ name }) => name).filter((name) => !isInternal(name));
  for (const name of names.filter((one) => !COPIES.test(one))) await count(readToEnd(client, name, options));
  // The program's own topic may have such a name too.
  if (stored.size === 0)
    for (const name of names.filter((one) => COPIES.test(one))) await count(readToEnd(client, name, options));
  return stored;
}
