/**
 * The built-in interceptor that checks records against the schemas of their topic and of their route targets. Users
 * choose the schemas, so topics take turns instead of sharing the mailbox of a plugin.
 */
import { setImmediate, setTimeout } from 'node:timers/promises';
import type { PluginOutcome, Rejection } from '../../../actors/plugins/contract.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { ok } from '../../model/faults.ts';
import { SCHEMAS_NAMESPACE } from '../../model/metadata/schemas.ts';
import { readRecordCount } from '../../records/batch.ts';
import { Records } from '../../records/record.ts';
import { Registry, splitKey } from '../../schemas/registry.ts';
import { type CheckRecord, compileBinding, NotCompiled } from '../../schemas/validator.ts';
import { type Broker, LONG_POLL_MS } from '../broker.ts';
import type { ActorContext } from '../index.ts';
import type { ChainedIntercept } from '../worker-protocol.ts';
import { BatchValidation, type Problem } from './batch-validation.ts';
import type { AnyPlugin } from './definition.ts';
import { openBody } from './records.ts';
import { parseRoute } from './route-header.ts';

/** Leaves time to load a schema library and compile a large schema. */
const DEADLINE_MS = 15_000;
/**
 * One pass of the event loop reads only a pipe's worth of calls, so another topic's call could wait there for many
 * long turns. A pause after each of them empties the pipe.
 */
const LONG_TURN_MS = 90;
const PAUSE_MS = 25;

export class SchemaValidator {
  readonly #broker: Broker;
  readonly #checks = new Map<string, CheckRecord>();
  readonly #registry = new Registry();
  /** The last batch of each topic that has unfinished ones. */
  readonly #lastBatches = new Map<string, Promise<unknown>>();
  #lastTurn: Promise<unknown> = Promise.resolve();
  #lastTurnMs = 0;

  readonly definition: AnyPlugin = {
    // Plugins cannot have a name like this.
    name: '_schemas',
    deadlineMs: DEADLINE_MS,
    // Batches go to `validate` instead of the handler.
    intercept: { topics: '*', onFailure: 'closed', handle: () => ({ reject: 'the record was not validated' }) },
  };

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  /** The batches of one topic finish in order. */
  async validate(
    call: ChainedIntercept,
    batch: Uint8Array,
    bytesMax: number,
    count: ActorContext['count'],
  ): Promise<PluginOutcome<Rejection[]>> {
    const validation = new BatchValidation(call, (record, failure) => this.#findProblem(record, failure));
    const takeTurn = async (): Promise<PluginOutcome<Rejection[]> | null> => {
      await this.#catchUp(call.registryVersion);
      // Opened for each turn, so that only one batch at a time is held uncompressed.
      const body = openBody(batch, bytesMax);
      if (!body.ok) return { result: body };
      if (!(await validation.takeTurn(new Records(batch, body.value)))) return null;
      const { rejections, invalidCount } = validation;
      count('records_intercepted', readRecordCount(batch));
      count('records_rejected', rejections.length);
      if (invalidCount > 0) count('records_invalid', invalidCount);
      return { result: ok([...call.rejected, ...rejections]) };
    };
    const finished = Promise.resolve(this.#lastBatches.get(call.topic)).then(() => this.#inTurns(takeTurn));
    this.#lastBatches.set(call.topic, finished);
    const outcome = await finished;
    if (this.#lastBatches.get(call.topic) === finished) this.#lastBatches.delete(call.topic);
    return outcome;
  }

  async finishBatches(): Promise<void> {
    await Promise.all(this.#lastBatches.values());
  }

  /** Repeats `takeTurn` until it has a result. The process receives calls and pings between turns. */
  async #inTurns<T>(takeTurn: () => Promise<T | null>): Promise<T> {
    for (;;) {
      const turn = this.#lastTurn.then(async () => {
        await (this.#lastTurnMs < LONG_TURN_MS ? setImmediate() : setTimeout(PAUSE_MS));
        const startedAt = performance.now();
        const result = await takeTurn();
        this.#lastTurnMs = performance.now() - startedAt;
        return result;
      });
      this.#lastTurn = turn;
      const result = await turn;
      if (result !== null) return result;
    }
  }

  #findProblem(record: ReceivedMessage, failure?: string): Problem | null {
    let problem: Problem | null = null;
    for (const topic of [record.topic, ...record.headers.flatMap((header) => parseRoute(header)?.topic ?? [])]) {
      const binding = this.#registry.get('topic', topic);
      if (binding === undefined) continue;
      const check = this.#checks.get(topic);
      if (check === undefined && failure === undefined)
        throw new NotCompiled(async () => this.#checks.set(topic, await compileBinding(this.#registry, binding)));
      const reason = failure ?? check?.(record);
      if (reason) problem = { reason, rejects: binding.onFailure === 'reject' };
      if (problem?.rejects) break;
    }
    return problem;
  }

  /** Runs before each turn, so that a schema can be used as soon as its registration has returned. */
  async #catchUp(wanted: number): Promise<void> {
    while (this.#registry.version < wanted) {
      const update = await this.#broker.readDocuments(SCHEMAS_NAMESPACE, this.#registry.version, LONG_POLL_MS, true);
      this.#registry.apply(update);
      if (update.deleted === undefined) this.#checks.clear();
      for (const key of [...update.documents.map((document) => document.key), ...(update.deleted ?? [])]) {
        const [kind, name] = splitKey(key);
        if (kind === 'topic') this.#checks.delete(name);
        if (kind === 'subject') for (const topic of this.#registry.topicsBoundTo(name)) this.#checks.delete(topic);
      }
    }
  }
}
