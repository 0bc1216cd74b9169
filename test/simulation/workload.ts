/**
 * Base class for simulated workloads, with a clock, a client, a random source and the checker. Also builds their
 * batches.
 */

import { crc32c } from '@node-rs/crc32';
import type { SeededRandom } from '../../runtime/simulated/random.ts';
import type { World } from '../../runtime/simulated/world.ts';
import { writeInt16, writeInt32 } from '../../src/base/bytes.ts';
import type { FaultCode } from '../../src/model/faults.ts';
import { BATCH_CHECKED_FROM, type BatchProducer, TRANSACTIONAL_FLAG } from '../../src/records/batch.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import type { Reply } from '../../src/requests/request.ts';
import { type ClientOptions, type Outcome, SimulatedClient } from '../../src/testing/simulation/client.ts';
import { HOST, PORT } from './address.ts';
import type { Checker } from './checker.ts';

export interface WorkloadContext {
  readonly world: World;
  readonly checker: Checker;
  readonly heard: (frame: Uint8Array) => void;
  /** Adds a line to the debug trace. */
  readonly trace: (line: string) => void;
  /** Records a coverage marker. */
  readonly mark: (what: string) => void;
}

export const CALL_MS_MAX = 5_000;

export abstract class Workload {
  readonly name: string;
  readonly client: SimulatedClient;
  readonly random: SeededRandom;
  readonly checker: Checker;
  readonly trace: (line: string) => void;
  readonly mark: (what: string) => void;
  readonly #world: World;
  /** When set, the workload starts no new operations. */
  ending = false;

  constructor(name: string, { world, checker, heard, trace, mark }: WorkloadContext) {
    this.name = name;
    this.#world = world;
    this.checker = checker;
    this.trace = trace;
    this.mark = mark;
    this.random = world.random.fork();
    const options: ClientOptions = {
      name,
      address: () => ({ host: HOST, port: PORT }),
      clock: world.clock,
      network: () => {
        world.internet.crash(name);
        return world.internet.host(name);
      },
      heard,
      broken: (what) => checker.violate(what),
    };
    this.client = new SimulatedClient(options);
  }

  abstract begin(): void;
  /** True if no operation is in flight. */
  abstract get idle(): boolean;

  now(): number {
    return this.#world.clock.monotonic();
  }

  /** Wall clock. */
  date(): number {
    return this.#world.clock.now();
  }

  later(msLeast: number, msMost: number, run: () => void): void {
    this.#world.clock.after(this.random.between(msLeast, msMost), run);
  }
}

/** Returns why a call failed, or null if it succeeded. */
export function failureOf(outcome: Outcome, call: Reply['call']): FaultCode | 'lost' | 'unsent' | null {
  if (outcome.type !== 'reply') return outcome.type;
  if (outcome.reply.call === 'refused') return outcome.reply.fault.code;
  return outcome.reply.call === call ? null : 'BAD_FRAME';
}

const PADDING = 'x'.repeat(100_000);

/**
 * Builds a batch from record names. The name is the key, and its `~N` suffix gives the value size. If the name contains
 * `@key`, that is the key and the name is the value.
 */
export function batchOf(records: readonly string[], timestamp: number, producer?: BatchProducer): Uint8Array {
  const builder = new BatchBuilder(512);
  for (const record of records) {
    const key = keyIn(record);
    if (key === undefined) builder.add(timestamp, record, PADDING.slice(0, bytesIn(record)));
    else builder.add(timestamp, key, record);
  }
  return builder.finish(crc32c, producer === undefined ? {} : { producer });
}

/** Like `batchOf`, with the transactional flag. */
export function transactionalBatchOf(
  records: readonly string[],
  timestamp: number,
  producer: BatchProducer,
): Uint8Array {
  const bytes = batchOf(records, timestamp, producer);
  writeInt16(bytes, BATCH_CHECKED_FROM, TRANSACTIONAL_FLAG);
  writeInt32(bytes, 17, crc32c(bytes.subarray(BATCH_CHECKED_FROM)));
  return bytes;
}

/** Returns the `@key` part of a record name, if any. */
export function keyIn(record: string): string | undefined {
  return /@\S+/.exec(record)?.[0];
}

export function bytesIn(record: string): number {
  return Number(record.slice(record.lastIndexOf('~') + 1));
}
