/**
 * The retained store's answer to a SUBSCRIBE. It lists the matches by offset, so that a million of them take about two
 * megabytes, and the subscriber reads each part of the log once.
 */

import type { Retained } from '../../../src/core/routing/retained-index.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import { VarintReader, varintBytes, writeVarint } from '../../../src/records/varint.ts';

/** → {@link RetainedMatches} */
export interface RetainedQuery {
  readonly op: 'retained';
  readonly filters: readonly string[];
  /** Only 0.6.0 reads it. */
  readonly takesRuns?: true;
}

/** The matches of one filter in one log. `codes` has the differences of `4 * offset + QoS`, as varints. */
export type Run = readonly [filter: number, topic: TopicId, log: PartitionId, count: number, codes: Uint8Array];
export type UnsavedMatch = readonly [
  filter: number,
  name: string,
  payload: Uint8Array,
  headers: readonly RecordHeader[],
];

export interface RetainedMatches {
  readonly runs: readonly Run[];
  /** The matches that are not saved yet. */
  readonly unsaved: readonly UnsavedMatch[];
  /** The filters that were not searched, because the answer was full. */
  readonly refused: readonly number[];
  /** The matches reflect each source partition below this offset. Newer values are left out. */
  readonly ends: readonly (readonly [log: PartitionId, offset: number])[];
}

function runOf(filter: number, topic: TopicId, log: PartitionId, unsorted: Float64Array): Run {
  const steps = unsorted.sort();
  for (let index = steps.length - 1; index > 0; index--)
    steps[index] = (steps[index] as number) - (steps[index - 1] as number);
  const codes = new Uint8Array(steps.reduce((sum, step) => sum + varintBytes(step), 0));
  steps.reduce((at, step) => writeVarint(codes, at, step), 0);
  return [filter, topic, log, steps.length, codes];
}

/** Collects the matches of one filter, outside the heap. */
export class RunBuilder {
  readonly #byLog = new Map<PartitionId, { readonly topic: TopicId; codes: Float64Array; count: number }>();
  count = 0;

  add({ topic, log, offset, qos }: Retained): void {
    const run = this.#byLog.get(log) ?? { topic, codes: new Float64Array(1), count: 0 };
    if (run.count === 0) this.#byLog.set(log, run);
    if (run.count === run.codes.length) {
      const larger = new Float64Array(2 * run.count);
      larger.set(run.codes);
      run.codes = larger;
    }
    run.codes[run.count++] = 4 * offset + qos;
    this.count++;
  }

  /** @param oldest the topic whose matches come first. */
  finish(filter: number, oldest: TopicId | undefined): Run[] {
    return [...this.#byLog]
      .map(([log, { topic, codes, count }]) => runOf(filter, topic, log, codes.slice(0, count)))
      .sort((a, b) => Number(b[1] === oldest) - Number(a[1] === oldest));
  }
}

export function forEachMatch([, , , count, codes]: Run, visit: (offset: number, qos: number) => void): void {
  const reader = new VarintReader().over(codes, 0, codes.length);
  for (let left = count, code = 0; left > 0; left--) {
    code += reader.varlong();
    visit(Math.floor(code / 4), code % 4);
  }
}
