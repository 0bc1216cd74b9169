/** Runs a plugin's interceptor over one batch, and rebuilds the batch if a record changed. */

import { createHash } from 'node:crypto';
import type { Rejection } from '../../../actors/plugins/contract.ts';
import { CallboardError } from '../../client/errors.ts';
import { checkMessage } from '../../client/message.ts';
import { partitionOfKey } from '../../client/producer/partitioner.ts';
import { BROKER_ORIGIN, matchesTopic, ORIGINAL_DELETED, UNVERIFIED_SOURCE } from '../../model/components/plugins.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import { contentBytes } from '../../model/message.ts';
import { checkName, isCompacted, type Topic } from '../../model/topics/topic.ts';
import { BATCH_HEADER_BYTES, readBaseSequence, readProducerId, readRecordCount } from '../../records/batch.ts';
import { recordBytesMax } from '../../records/batch-builder.ts';
import { Records } from '../../records/record.ts';
import { type Broker, faultOf } from '../broker.ts';
import type { ActorContext, InterceptedRecord, ReceivedMessage, RecordOrigin, Verdict } from '../index.ts';
import type { ChainedIntercept, InterceptOutcome, Manifest, Suspect } from '../worker-protocol.ts';
import { type AnyPlugin, expect, isThenable, listOf } from './definition.ts';
import type { HandlerFailures } from './handler-failures.ts';
import type { LateVerdicts } from './late-verdicts.ts';
import { messageAt, openBody, RECORD_OVERHEAD_BYTES, rebuildBatch, type TimedContent, toBuffer } from './records.ts';
import { fingerprintOf, RetriedRecords } from './retried-records.ts';
import { parseRoute, routeHeader } from './route-header.ts';

export const REASON_CHARS_MAX = 500;
const VERDICT_MEMBERS = ['key', 'value', 'headers', 'route', 'reject'];

/** By the index of the record. */
export type BatchVerdicts = readonly [rejected: Map<number, Rejection>, changed: Map<number, TimedContent>];

export interface InterceptorSetup {
  readonly broker: Broker;
  readonly manifest: Manifest;
  readonly failures: HandlerFailures;
  readonly intercept: NonNullable<AnyPlugin['intercept']>;
  /** Limit on a batch's uncompressed size. */
  readonly batchBytesMax: number;
  /** Tells the host which record to blame if the process ends now. */
  readonly announce: ((suspect: Suspect | null) => Promise<void>) | undefined;
}

function checkVerdict(verdict: Verdict): void {
  const isValid =
    typeof verdict === 'object' &&
    verdict !== null &&
    Object.keys(verdict).every((key) => VERDICT_MEMBERS.includes(key));
  expect(isValid, 'the verdict', verdict, `undefined, or an object with ${VERDICT_MEMBERS.join(', ')}`);
  expect(!Array.isArray(verdict.headers), 'headers', verdict.headers, 'an object');
  const isRoute = verdict.route === undefined || listOf(verdict.route).every((topic) => typeof topic === 'string');
  expect(isRoute, 'route', verdict.route, 'a topic name, or a list of them');
  const invalid = checkMessage({ topic: '', ...verdict });
  if (invalid !== null) throw invalid;
}

/** False for a verdict that only repeats what the record already has. */
function hasEffect({ key, value, headers = {}, route = [], reject }: Verdict, record: InterceptedRecord): boolean {
  const differs = (wanted: Verdict['value'], present: Uint8Array | null): boolean => {
    if (wanted === undefined) return false;
    const bytes = toBuffer(wanted);
    return bytes === null || present === null ? bytes !== present : Buffer.compare(bytes, present) !== 0;
  };
  const changesHeader = ([name, wanted]: [string, Verdict['value']]): boolean => {
    const [present, ...more] = record.headers.filter((header) => header.key === name);
    if (present === undefined) return wanted !== undefined;
    return wanted === undefined || more.length > 0 || differs(wanted, present.value);
  };
  return (
    reject !== undefined ||
    listOf(route).length > 0 ||
    differs(key, record.key) ||
    differs(value, record.value) ||
    Object.entries(headers).some(changesHeader)
  );
}

export class BatchInterception {
  readonly #setup: InterceptorSetup;
  readonly #call: ChainedIntercept;
  readonly #late: LateVerdicts<BatchVerdicts>;
  #rejected: Map<number, Rejection>;
  /** A verdict has refused the whole batch. */
  #isRefused = false;
  #changed = new Map<number, TimedContent>();
  readonly #topics = new Map<string, Promise<Topic>>();
  readonly #batch: Uint8Array;
  /** The records that the plugin has seen when they were first published. */
  readonly #copies = new Set<number>();
  /** Retries that may be forgeries. The plugin checks them, but must not change them, in case they are real. */
  readonly #unverified = new Set<number>();
  #body: Result<Uint8Array> | undefined;
  #records: Records | undefined;
  #index = -1;
  #origin = BROKER_ORIGIN;
  #nextOrigin = 0;
  #isInHandler = false;

  constructor(setup: InterceptorSetup, late: LateVerdicts<BatchVerdicts>, call: ChainedIntercept, batch: Uint8Array) {
    this.#setup = setup;
    this.#late = late;
    this.#call = call;
    this.#batch = batch;
    this.#rejected = new Map(call.rejected.map((one) => [one[0], one]));
    for (const [index, source] of call.copies ?? [])
      if (source === UNVERIFIED_SOURCE) this.#unverified.add(index);
      else if (matchesTopic(setup.manifest.intercepts, source)) this.#copies.add(index);
  }

  /** Exempts the retries and dead letters of a consumer group. It has no effect once the batch has been begun. */
  async findRetries(group: string): Promise<void> {
    if (this.#body !== undefined) return;
    const body = this.#open();
    if (!body.ok) return;
    const retried = new RetriedRecords(this.#setup.broker, group);
    try {
      for (let index = 0, records = new Records(this.#batch, body.value); records.next(); index++) {
        const kind = await retried.classify(messageAt(records, this.#call.topic, -1));
        if (kind === 'new') continue;
        if (kind === 'copy' || this.#call.isTrusted) this.#copies.add(index);
        else this.#unverified.add(index);
      }
    } catch (error) {
      this.#body = failed('UNAVAILABLE', `cannot read the original of a retried record: ${faultOf(error).code}`);
    }
  }

  /** Handles at least one record. Returns null if `performance.now()` reaches `endsAt` before the batch is finished. */
  async proceed(context: ActorContext<unknown, unknown>, endsAt: number): Promise<InterceptOutcome | null> {
    const batch = this.#batch;
    const body = this.#open();
    if (!body.ok) return { result: body };
    const earlier = this.#records ? undefined : this.#late.find(this.#call, () => this.#fingerprint(body.value));
    this.#records ??= new Records(batch, body.value);
    try {
      if (earlier !== undefined) [this.#rejected, this.#changed] = earlier;
      else if (await this.#handleSome(this.#records, context, endsAt)) this.#finished(body.value, context);
      else return null;
      const result = ok([...this.#rejected.values()]);
      return this.#changed.size === 0 ? { result } : { result, batch: this.#rebuild(batch, body.value) };
    } catch (error) {
      return { result: { ok: false, fault: faultOf(error) } };
    }
  }

  /** Rejects the record that has missed the deadline. A plugin that fails open holds up no record while it restarts. */
  giveUp(): InterceptOutcome | null {
    const { name, onFailure } = this.#setup.manifest;
    if (!this.#isInHandler || onFailure === 'open') return null;
    this.#rejected.set(this.#index, [this.#index, `plugin ${name} took too long for this record`, true]);
    return { result: ok([...this.#rejected.values()]), isPartial: true };
  }

  #finished(body: Uint8Array, context: ActorContext<unknown, unknown>): void {
    context.count('records_intercepted', readRecordCount(this.#batch) - this.#copies.size);
    context.count('records_rejected', this.#rejected.size - this.#call.rejected.length);
    this.#late.keep(this.#call, () => ({
      fingerprint: this.#fingerprint(body),
      verdicts: [this.#rejected, this.#changed],
      bytes: [...this.#changed.values()].reduce(
        (sum, one) => sum + RECORD_OVERHEAD_BYTES + contentBytes(one),
        body.length,
      ),
    }));
  }

  #fingerprint(body: Uint8Array): string {
    const batch = this.#batch;
    const hash = createHash('sha256').update(
      `${this.#call.topic} ${readProducerId(batch)} ${readBaseSequence(batch)} `,
    );
    for (const records = new Records(batch, body); records.next(); ) hash.update(fingerprintOf(records));
    return hash.digest('base64');
  }

  #open(): Result<Uint8Array> {
    this.#body ??= this.#late.noteExpiry(this.#call)
      ? failed('UNAVAILABLE', `the batch waited too long for plugin ${this.#setup.manifest.name}`)
      : openBody(this.#batch, this.#setup.batchBytesMax);
    return this.#body;
  }

  /** Returns whether the batch is finished. */
  async #handleSome(records: Records, context: ActorContext<unknown, unknown>, endsAt: number): Promise<boolean> {
    const { manifest, intercept, failures, announce } = this.#setup;
    const { topic, trace, origins = [] } = this.#call;
    const hasCopies = this.#copies.size > 0;
    while (!this.#isRefused && records.next()) {
      const index = ++this.#index;
      const run = origins[this.#nextOrigin];
      if (run?.[0] === index) [this.#origin, this.#nextOrigin] = [Object.freeze(run[1]), this.#nextOrigin + 1];
      if (this.#rejected.has(index)) continue;
      const message: ReceivedMessage & { origin?: RecordOrigin } = messageAt(records, topic, -1);
      message.origin = this.#origin;
      // Frozen, so that an assignment fails instead of being ignored.
      const record = Object.freeze(message) as InterceptedRecord;
      if (trace !== undefined) await announce?.({ trace, index });
      let targets: readonly string[] | undefined;
      this.#isInHandler = true;
      try {
        const returned = hasCopies && this.#copies.has(index) ? undefined : intercept.handle(record, context);
        targets = this.#follow(record, (isThenable(returned) ? await returned : returned) as Verdict | undefined);
      } catch (error) {
        failures.report('intercept', error, `on a record for ${topic}`);
        if (manifest.onFailure === 'open') this.#follow(record, undefined);
        else if (this.#unverified.has(index)) this.#reject(index, ORIGINAL_DELETED);
        else this.#rejected.set(index, [index, `plugin ${manifest.name} failed on this record`, true]);
      }
      this.#isInHandler = false;
      if (trace !== undefined) await announce?.(null);
      if (targets !== undefined) await this.#route(index, this.#changed.get(index) ?? record, targets);
      if (performance.now() >= endsAt) return false;
    }
    return true;
  }

  /**
   * Rejects or changes the current record, and returns the topics to which it must be routed.
   * @throws if the verdict is invalid.
   */
  #follow(record: InterceptedRecord, verdict: Verdict | undefined): string[] | undefined {
    if (verdict !== undefined) checkVerdict(verdict);
    else if (this.#setup.manifest.routesTo.length === 0) return undefined;
    if (verdict !== undefined && this.#unverified.has(this.#index) && hasEffect(verdict, record))
      return void this.#reject(this.#index, ORIGINAL_DELETED);
    if (verdict?.reject !== undefined) return void this.#reject(this.#index, verdict.reject);
    const content = this.#apply(record, verdict ?? {});
    if (content !== record) this.#changed.set(this.#index, content);
    return verdict?.route === undefined ? undefined : listOf(verdict.route);
  }

  #reject(index: number, reason: string): void {
    this.#rejected.set(index, [index, String(reason).slice(0, REASON_CHARS_MAX)]);
    this.#isRefused = !this.#call.independent;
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
    const guard = this.#call.unseenBy?.find(({ patterns }) => matchesTopic(patterns, target));
    if (guard !== undefined)
      throw new Error(
        `the copy would bypass the interceptor of plugin ${guard.name}, whose topics lack ${this.#call.topic}`,
      );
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
    for (const records = new Records(batch, body); records.next(); ) {
      const { key, value, headers } = this.#changed.get(contents.length) ?? records;
      contents.push({ key, value, headers, timestamp: records.timestamp });
    }
    return rebuildBatch(batch, contents);
  }
}
