/** Runs a plugin's interceptor over one batch, and rebuilds the batch if a record changed. */
import type { PluginOutcome, Rejection } from '../../../actors/plugins/contract.ts';
import { crc32c } from '../../client/checksum.ts';
import { CallboardError } from '../../client/errors.ts';
import { checkMessage } from '../../client/message.ts';
import { partitionOfKey } from '../../client/producer/partitioner.ts';
import { decompress } from '../../compression/compression.ts';
import {
  BATCH_HEADER_BYTES,
  codecOf,
  readAttributes,
  readBaseSequence,
  readProducerEpoch,
  readProducerId,
  readRecordCount,
} from '../../model/batch.ts';
import { recordBytesMax } from '../../model/batch-builder.ts';
import { checkBatch, scanRecords } from '../../model/batch-check.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import { BROKER_ORIGIN, matchesTopic } from '../../model/plugins.ts';
import { Records } from '../../model/record.ts';
import { checkName, isCompacted, type Topic } from '../../model/topic.ts';
import { type Broker, faultOf } from '../broker.ts';
import type { ActorContext, InterceptedRecord, Verdict } from '../index.ts';
import type { ChainedIntercept, Manifest } from '../worker-protocol.ts';
import { type AnyPlugin, expect, listOf } from './definition.ts';
import { buildBatch, messageAt, type TimedContent, toBuffer } from './records.ts';
import { parseRoute, routeHeader } from './route-header.ts';

export const REASON_CHARS_MAX = 500;
/** Charged against the batch limit for each record, so that tiny records cannot exhaust the heap. */
const RECORD_OVERHEAD_BYTES = 128;
const VERDICT_MEMBERS = ['key', 'value', 'headers', 'route', 'reject'];

export interface InterceptorSetup {
  readonly broker: Broker;
  readonly manifest: Manifest;
  readonly intercept: NonNullable<AnyPlugin['intercept']>;
  /** Limit on a batch's uncompressed size. */
  readonly batchBytesMax: number;
}

/** Validates the batch first, because rebuilding would give a corrupt one a valid checksum. */
export function openBody(batch: Uint8Array, bytesMax: number): Result<Uint8Array> {
  const invalid = checkBatch(batch, crc32c);
  if (invalid !== null) return { ok: false, fault: invalid };
  const body = decompress(codecOf(readAttributes(batch)) ?? 'none', batch.subarray(BATCH_HEADER_BYTES), bytesMax);
  if (!body.ok) return { ok: false, fault: { ...body.fault, malformed: true } };
  const scanned = scanRecords(batch, body.value);
  if (typeof scanned !== 'number') return { ok: false, fault: scanned };
  const bytes = body.value.length + RECORD_OVERHEAD_BYTES * readRecordCount(batch);
  return bytes <= bytesMax
    ? body
    : failed('BATCH_TOO_LARGE', `decoding the batch takes ${bytes} bytes; plugin.memory allows ${bytesMax}`);
}

function checkVerdict(verdict: Verdict): void {
  const isValid =
    typeof verdict === 'object' &&
    verdict !== null &&
    Object.keys(verdict).every((key) => VERDICT_MEMBERS.includes(key));
  expect(isValid, 'the verdict', verdict, `undefined, or an object with ${VERDICT_MEMBERS.join(', ')}`);
  expect(!Array.isArray(verdict.headers), 'headers', verdict.headers, 'an object');
  const invalid = checkMessage({ topic: '', ...verdict });
  if (invalid !== null) throw invalid;
}

export class BatchInterception {
  readonly #setup: InterceptorSetup;
  readonly #call: ChainedIntercept;
  readonly #rejected: Map<number, string>;
  readonly #changed = new Map<number, TimedContent>();
  readonly #topics = new Map<string, Promise<Topic>>();
  /** What the handler threw first. The batch is still finished, so that one bad message does not fail the others. */
  failure: { readonly error: unknown } | null = null;

  constructor(setup: InterceptorSetup, call: ChainedIntercept) {
    this.#setup = setup;
    this.#call = call;
    this.#rejected = new Map(call.rejected);
  }

  async run(batch: Uint8Array, context: ActorContext<unknown, unknown>): Promise<PluginOutcome<Rejection[]>> {
    const body = openBody(batch, this.#setup.batchBytesMax);
    if (!body.ok) return { result: body };
    try {
      await this.#handleAll(new Records(batch, body.value), context);
      context.count('records_intercepted', readRecordCount(batch));
      context.count('records_rejected', this.#rejected.size - this.#call.rejected.length);
      const result = ok([...this.#rejected]);
      return this.#changed.size === 0 ? { result } : { result, batch: this.#rebuild(batch, body.value) };
    } catch (error) {
      return { result: { ok: false, fault: faultOf(error) } };
    }
  }

  async #handleAll(records: Records, context: ActorContext<unknown, unknown>): Promise<void> {
    const { manifest, intercept } = this.#setup;
    const { topic, independent, origins = [] } = this.#call;
    let origin = BROKER_ORIGIN;
    let nextOrigin = 0;
    for (let index = 0; records.next() && (independent || this.#rejected.size === 0); index++) {
      const run = origins[nextOrigin];
      if (run?.[0] === index) [origin, nextOrigin] = [Object.freeze(run[1]), nextOrigin + 1];
      if (this.#rejected.has(index)) continue;
      // Frozen, so that an assignment fails instead of being ignored.
      const record = Object.freeze(Object.assign(messageAt(records, topic, -1), { origin }));
      let verdict: Verdict | undefined;
      try {
        const returned = intercept.handle(record, context);
        verdict = (returned instanceof Promise ? await returned : returned) as Verdict | undefined;
        if (verdict !== undefined) checkVerdict(verdict);
      } catch (error) {
        this.failure ??= { error };
        verdict = manifest.onFailure === 'open' ? {} : { reject: `plugin ${manifest.name} failed on this record` };
      }
      if (verdict?.reject !== undefined) this.#reject(index, verdict.reject);
      else if (verdict !== undefined || manifest.routesTo.length > 0) {
        const content = this.#apply(record, verdict ?? {});
        if (content !== record) this.#changed.set(index, content);
        if (verdict?.route !== undefined) await this.#route(index, content, listOf(verdict.route));
      }
    }
  }

  #reject(index: number, reason: string): void {
    this.#rejected.set(index, String(reason).slice(0, REASON_CHARS_MAX));
  }

  /** Also removes route headers that the client sent in this plugin's name. */
  #apply(record: InterceptedRecord, { key = record.key, value = record.value, headers = {} }: Verdict): TimedContent {
    const { name } = this.#setup.manifest;
    const kept = record.headers.filter((one) => !Object.hasOwn(headers, one.key) && parseRoute(one)?.plugin !== name);
    const added = Object.entries(headers).flatMap(([key, value]) =>
      value === undefined ? [] : { key, value: toBuffer(value) },
    );
    if (key === record.key && value === record.value && kept.length === record.headers.length && added.length === 0)
      return record;
    return { key: toBuffer(key), value: toBuffer(value), headers: [...kept, ...added], timestamp: record.timestamp };
  }

  async #route(index: number, content: TimedContent, targets: readonly string[]): Promise<void> {
    const headers = [...content.headers];
    for (const topic of new Set(targets)) {
      try {
        headers.push(
          routeHeader({
            plugin: this.#setup.manifest.name,
            topic,
            partition: await this.#choosePartition(topic, content),
          }),
        );
      } catch (error) {
        if (error instanceof CallboardError && error.retryable) throw error;
        return this.#reject(index, `cannot route to ${topic}: ${(error as Error).message}`);
      }
    }
    this.#changed.set(index, { ...content, headers });
  }

  /** Refuses now what the target would refuse later, when the producer could no longer be told. */
  async #choosePartition(target: string, { key, value, headers }: TimedContent): Promise<number> {
    const { routesTo } = this.#setup.manifest;
    if (!checkName('topic', target).ok || !matchesTopic(routesTo, target))
      throw new Error(`routesTo allows ${routesTo.join(', ') || 'no topic'}`);
    const source = await this.#topic(this.#call.topic);
    if (isCompacted(source.settings)) throw new Error(`${source.name} is compacted`);
    const { settings, partitions } = await this.#topic(target);
    if (key === null && isCompacted(settings)) throw new Error('it is compacted, and the record has no key');
    if (BATCH_HEADER_BYTES + recordBytesMax(key, value, headers) > settings.batchBytesMax)
      throw new Error(`the record exceeds its batchBytesMax of ${settings.batchBytesMax}`);
    return key === null ? Math.floor(Math.random() * partitions.length) : partitionOfKey(key, partitions.length);
  }

  #topic(name: string): Promise<Topic> {
    const topic = this.#topics.get(name) ?? this.#setup.broker.topic(name);
    this.#topics.set(name, topic);
    return topic;
  }

  #rebuild(batch: Uint8Array, body: Uint8Array): Uint8Array {
    const contents: TimedContent[] = [];
    for (const records = new Records(batch, body); records.next(); )
      contents.push(this.#changed.get(contents.length) ?? messageAt(records, '', -1));
    const producer = {
      producerId: readProducerId(batch),
      producerEpoch: readProducerEpoch(batch),
      baseSequence: readBaseSequence(batch),
    };
    return buildBatch(contents, producer, readAttributes(batch));
  }
}
