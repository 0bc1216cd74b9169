/** The messages that a chaos run sends, and how it recognizes their ids in any text. Each has a sequence number from 0. */

import { randomInt } from 'node:crypto';
import { quoteShort } from '../../../base/text.ts';
import { JOB } from '../../../model/queues/job.ts';
import { messageValue, unquoted } from '../history.ts';
import type { Options } from '../options.ts';
import { jsonProblemOf, PLACEHOLDER, readSamples, type Sample } from './samples.ts';

export const PARTITIONS = 3;

/** The headers of a batch and of its only record, at most. */
const BATCH_OVERHEAD_BYTES = 96;
const FILLED_BYTES: Readonly<Record<string, number>> = { id: 10, uuid: 36, now: 24 };

export interface Messages {
  /** The messages repeat their template after this many. */
  readonly period: number;
  /** The number of messages that have been made. */
  readonly count: number;
  /** The most bytes that a message's value, key and headers can have. */
  readonly bytesMax: number;
  next(): Sample;
  idOf(sequence: number): string;
  sequenceOf(id: string): number;
  /** Every occurrence of the id of a message that has been made. */
  idsIn(text: string): string[];
  /** The ids that a `processed` line reports. */
  reportedIn(text: string): string[];
}

/** JSON strings such as `"p0-17"`. */
export class NumberedMessages implements Messages {
  readonly period = PARTITIONS;
  readonly bytesMax = 0;
  count = 0;

  next(): Sample {
    const key = this.idOf(this.count++);
    return { key, value: JSON.stringify(key) };
  }

  idOf(sequence: number): string {
    return messageValue(sequence % PARTITIONS, sequence);
  }

  sequenceOf(id: string): number {
    return Number(id.slice(id.indexOf('-') + 1));
  }

  idsIn(text: string): string[] {
    return (text.match(/(?<=")p\d-\d+(?=")/g) ?? []).map((id) => this.idOf(this.sequenceOf(id)));
  }

  reportedIn(text: string): string[] {
    return [unquoted(text)];
  }
}

/**
 * The user's templates. An id fits a 32-bit column and is below today's Unix time in seconds. The first one is random, whatever
 * the seed is, so that the rows of an earlier run do not count for this one.
 */
export class TemplateMessages implements Messages {
  readonly bytesMax: number;
  count = 0;
  readonly #first = randomInt(1_010_000, 1_600_000) * 1_000;
  readonly #samples: readonly Sample[];

  /** @throws RangeError */
  constructor(options: Pick<Options, 'message' | 'samples' | 'key' | 'headers' | 'job' | 'mqttName'>) {
    const { message = '"{{id}}"', samples: path, job, mqttName } = options;
    this.#samples = (path === undefined ? [{ value: message }] : readSamples(path)).map((given: Sample, index) => {
      const headers = { ...(job !== undefined && { [JOB.name]: job }), ...options.headers, ...given.headers };
      const sample = { value: given.value, key: given.key ?? options.key ?? mqttName, headers };
      const problem = problemOf(sample, options);
      if (problem === undefined) return sample;
      if (path === undefined) throw new RangeError(`the message ${problem}`);
      throw new RangeError(`sample ${index + 1} of ${path} ${problem}; it is ${quoteShort(given.value)}`);
    });
    this.bytesMax = this.#samples.reduce((most, sample) => Math.max(most, bytesOf(sample)), 0);
  }

  get period(): number {
    return this.#samples.length;
  }

  next(): Sample {
    const { value, key, headers = {} } = this.#samples[this.count % this.period] as Sample;
    const id = this.idOf(this.count++);
    const values = { id, uuid: `c4a05000-0000-4000-8000-cb${id}`, now: new Date().toISOString() };
    const fill = (text: string): string =>
      String(text).replace(PLACEHOLDER, (_, name: string) => values[name.toLowerCase() as keyof typeof values]);
    const filled = Object.entries(headers).map(([name, text]) => [name, fill(text)]);
    return { value: fill(value), key: key && fill(key), headers: Object.fromEntries(filled) };
  }

  idOf(sequence: number): string {
    return String(this.#first + sequence);
  }

  sequenceOf(id: string): number {
    return Number(id) - this.#first;
  }

  /** In a protocol's bytes, a length next to the id can look like one more digit. */
  idsIn(text: string): string[] {
    const sequences = [...text.matchAll(/(?=(1\d{9}))/g)].map(([, id = '']) => this.sequenceOf(id));
    return sequences.filter((one) => one >= 0 && one < this.count).map((one) => this.idOf(one));
  }

  /** A row can have its id in several columns, and one line can have many rows, as in a JSON array. */
  reportedIn(text: string): string[] {
    const counts = new Map<string, number>();
    for (const id of this.idsIn(text.replace(/\d{11,}/g, ' '))) counts.set(id, (counts.get(id) ?? 0) + 1);
    const perRow = new Map<number, number>();
    const sampleOf = (id: string): number => this.sequenceOf(id) % this.period;
    for (const [id, count] of counts) perRow.set(sampleOf(id), Math.min(count, perRow.get(sampleOf(id)) ?? count));
    return [...counts].flatMap(([id, count]) =>
      Array(Math.floor(count / (perRow.get(sampleOf(id)) as number))).fill(id),
    );
  }
}

function bytesOf({ value, key = '', headers = {} }: Sample): number {
  const text = [value, key, ...Object.entries(headers).flat()].join('');
  return Buffer.byteLength(
    text.replace(PLACEHOLDER, (_, name: string) => 'x'.repeat(FILLED_BYTES[name.toLowerCase()] ?? 0)),
  );
}

/** Returns why a topic with this `batchBytesMax` would refuse one of the messages, or undefined. */
export function sizeProblemOf({ bytesMax }: Messages, batchBytesMax: number, owner: string): string | undefined {
  const limit = batchBytesMax - BATCH_OVERHEAD_BYTES;
  return bytesMax > limit
    ? `the largest message has ${bytesMax} bytes, but ${owner} takes at most ${limit}; shorten it, or raise the topic's batchBytesMax`
    : undefined;
}

function problemOf(
  { value, key = '', headers = {} }: Sample,
  { job, mqttName }: Pick<Options, 'job' | 'mqttName'>,
): string | undefined {
  const all = [value, key, ...Object.values(headers)]
    .join('\n')
    .replace(PLACEHOLDER, (_, name: string) => `{{${name.toLowerCase()}}}`);
  if (!/\{\{(uu)?id\}\}/.test(all)) return 'has no {{id}} or {{uuid}} in its value, key or headers';
  if (/\d\{\{id\}\}|\{\{(uu)?id\}\}(\d|\{\{)/.test(all))
    return 'has a digit next to its id; separate the two, for example with a hyphen';
  if (mqttName !== undefined && /^$|^\$|[+#\0]/.test(key))
    return `has the MQTT topic "${key}"; expected a name without wildcards, which does not begin with $`;
  const problem = job === undefined ? undefined : jsonProblemOf(value);
  return problem && `is a job, so it must be JSON: ${problem}`;
}
