/** The workload and the invariants of the `sequences` fixture. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/index.ts';
import { decodeActor, holdsActor } from '../../../src/model/components/keyed-actors.ts';
import { partitionOfKey } from '../../../src/records/key-hash.ts';
import { fixture } from '../plugins.ts';
import { until } from '../until.ts';
import { type Numbered, peerOf, type Sequences } from './fixtures/sequences.ts';

export interface StateRecord {
  readonly partition: number;
  readonly key: string;
  readonly value: string | null;
}

export class SequenceWorkload {
  readonly #sent = new Map<string, number>();
  readonly #alarmMs: number;

  /** @param alarmMs the delay of the alarm that each key's first message sets. */
  constructor(alarmMs: number) {
    this.#alarmMs = alarmMs;
  }

  next(key: string, members: Partial<Numbered> = {}): { topic: string; key: string; value: string } {
    const number = (this.#sent.get(key) ?? 0) + 1;
    this.#sent.set(key, number);
    const value: Numbered = { number, ...(number === 1 && { alarmMs: this.#alarmMs }), ...members };
    return { topic: 'numbers', key, value: JSON.stringify(value) };
  }

  /** Once all messages and alarms are handled, {@link actorsIn} returns this. */
  expected(partitions: number): Record<string, object> {
    const actors = new Map<string, { seen: Record<string, number>; faults: []; alarms: number }>();
    const placeOf = (key: string): string => `${partitionOfKey(Buffer.from(key), partitions)}/${key}`;
    for (const [key, count] of this.#sent) {
      const peer = actors.get(placeOf(peerOf(key)))?.seen;
      actors.set(placeOf(key), { seen: { client: count }, faults: [], alarms: 1 });
      actors.set(placeOf(peerOf(key)), { seen: { ...peer, [key]: count }, faults: [], alarms: 0 });
    }
    return Object.fromEntries(actors);
  }
}

/** Returns the actors of the state topic by partition and key. */
export function actorsIn(records: Iterable<StateRecord>): Record<string, object> {
  const texts = new Map<string, string>();
  for (const { partition, key, value } of records)
    if (value === null) texts.delete(`${partition}/${key}`);
    else if (holdsActor(key)) texts.set(`${partition}/${key}`, value);
  return Object.fromEntries(
    Array.from(texts, ([place, text]) => {
      const { state, retry, extra } = decodeActor(text);
      const { seen, faults, alarms }: Partial<Sequences> = JSON.parse(state) ?? {};
      return [place, { seen, faults, alarms, ...((retry ?? extra?.held) && { isWaiting: true }) }];
    }),
  );
}

/** Writes the plugin's file, and returns its name. */
export function deploySequences(folder: string, partitions: number): string {
  const code = `export default { ...plugin, actors: { ...plugin.actors, partitions: ${partitions} } };`;
  writeFileSync(join(folder, 'sequences.ts'), `import plugin from ${JSON.stringify(fixture('sequences'))};\n${code}`);
  return 'sequences.ts';
}

export async function stateRecordsOf(client: Client): Promise<StateRecord[]> {
  const records: StateRecord[] = [];
  for await (const { partition, key, value } of client.find({ topic: 'plugin.sequences.state', since: 0 }))
    records.push({ partition, key: String(key), value: value && String(value) });
  return records;
}

/** Waits until the actors of a real cluster are as expected. */
export async function checkSequences(
  t: ExecutionContext,
  client: Client,
  expected: Record<string, object>,
): Promise<void> {
  const actors = async () => actorsIn(await stateRecordsOf(client));
  const options = { timeoutMs: 120_000, retryErrors: true };
  await until(async () => isDeepStrictEqual(await actors(), expected), options).catch(t.log);
  t.deepEqual(await actors(), expected);
}
