/** Records what was acknowledged and processed in a chaos run, and checks it against the final log. */
import type { ChaosAnomalies, ChaosFault, ChaosOptions, ChaosReport } from '../../model/chaos.ts';

/** The value of a message that the harness produces. */
export const messageValue = (partition: number, sequence: number): string => `p${partition}-${sequence}`;

/** The harness sends its values as JSON strings, so that they can be jobs. A program may report one with or without the quotes. */
export const unquoted = (text: string): string => /^"(p\d+-\d+)"$/.exec(text)?.[1] ?? text;

/** Counts the values of one stream. Order is judged on each value's first appearance. */
export class Observed {
  readonly values = new Set<string>();
  readonly #highest = new Map<string, number>();
  #duplicated = 0;
  #reordered = 0;

  /** Returns what is wrong with the value, if anything. */
  add(value: string): 'duplicated' | 'reordered' | null {
    if (this.values.has(value)) {
      this.#duplicated++;
      return 'duplicated';
    }
    this.values.add(value);
    const [, partition, sequence] = /^(p\d+)-(\d+)$/.exec(value) ?? [];
    if (partition === undefined) return null;
    if (Number(sequence) < (this.#highest.get(partition) ?? 0)) {
      this.#reordered++;
      return 'reordered';
    }
    this.#highest.set(partition, Number(sequence));
    return null;
  }

  missing(expected: readonly string[]): string[] {
    return expected.filter((value) => !this.values.has(value));
  }

  anomalies(expected: readonly string[]): ChaosAnomalies {
    return { lost: this.missing(expected).length, duplicated: this.#duplicated, reordered: this.#reordered };
  }
}

export class History {
  readonly acknowledged: string[] = [];
  readonly log = new Observed();
  readonly consumer = new Observed();
  readonly faults: ChaosFault[] = [];
  readonly errors = new Set<string>();
  /** Why the run could not finish its checks. */
  readonly unfinished = new Set<string>();
  /** The streams that were read to their end, so that what they lack is lost. */
  readonly complete = { log: false, consumer: false };
  nodeLogs: readonly string[] = [];
  deadLettered = 0;
  /** The harness's own acknowledged messages, all of which the consumer must process. */
  readonly produced: string[] = [];
  #unavailableMs = 0;
  #deliveryMs = 0;
  /** When the unprocessed messages were sent. */
  readonly #sentAtMs = new Map<string, number>();
  readonly #timeline: { acknowledged: number; processed: number }[] = [];
  #startedAt = performance.now();

  /** Call when the load starts. */
  restartClock(): void {
    this.#startedAt = performance.now();
  }

  get isCutShort(): boolean {
    return this.errors.size + this.unfinished.size > 0;
  }

  get elapsedMs(): number {
    return Math.round(performance.now() - this.#startedAt);
  }

  /** False for a program that only produces. */
  get hasConsumer(): boolean {
    return this.consumer.values.size > 0 || this.acknowledged.length === this.produced.length;
  }

  /** @param sentAtMs absent for a message that the program sent. */
  recordAcknowledged(value: string, sentAtMs?: number): void {
    this.acknowledged.push(value);
    this.#thisSecond().acknowledged++;
    if (sentAtMs === undefined) return;
    this.produced.push(value);
    this.#unavailableMs = Math.max(this.#unavailableMs, this.elapsedMs - sentAtMs);
  }

  timeDelivery(value: string): void {
    this.#sentAtMs.set(value, this.elapsedMs);
  }

  recordProcessed(text: string): void {
    const value = unquoted(text);
    this.#deliveryMs = Math.max(this.#deliveryMs, this.elapsedMs - (this.#sentAtMs.get(value) ?? Infinity));
    this.#sentAtMs.delete(value);
    this.consumer.add(value);
    this.#thisSecond().processed++;
  }

  report(
    seed: number,
    { unavailableMsMax = 15_000, exactlyOnce, program, ordered = !program }: ChaosOptions,
  ): ChaosReport {
    const { acknowledged, faults, complete } = this;
    const log = this.log.anomalies(complete.log ? acknowledged : []);
    const consumer = this.consumer.anomalies(complete.consumer && this.hasConsumer ? this.produced : []);
    const deadLetters = this.deadLettered > 0 ? `; queues moved ${this.deadLettered} to dead letters` : '';
    const unavailableMs = this.#unavailableMs;
    const examples = (observed: Observed): string => observed.missing(acknowledged).slice(0, 3).join(', ');
    const failures = [
      ...this.errors,
      !this.isCutShort && faults.length === 0 && 'no fault was injected',
      !this.isCutShort && acknowledged.length === 0 && 'no message was acknowledged',
      log.lost > 0 && `${log.lost} acknowledged messages are missing from the log, such as ${examples(this.log)}`,
      log.duplicated > 0 && `the log has ${log.duplicated} duplicates`,
      log.reordered > 0 && `the log has ${log.reordered} messages out of order`,
      consumer.lost > 0 &&
        `the consumer never processed ${consumer.lost} messages, such as ${examples(this.consumer)}${deadLetters}`,
      exactlyOnce && consumer.duplicated > 0 && `the consumer processed ${consumer.duplicated} messages again`,
      ordered && consumer.reordered > 0 && `the consumer processed ${consumer.reordered} messages out of order`,
      unavailableMs > unavailableMsMax &&
        `an acknowledgement took ${unavailableMs} ms; the limit is ${unavailableMsMax} ms`,
    ].filter((failure) => typeof failure === 'string');
    const counts = { acknowledged: acknowledged.length, processed: this.consumer.values.size };
    const unfinished = [...this.unfinished];
    const verdict = failures.length > 0 ? 'failed' : unfinished.length > 0 ? 'none' : 'passed';
    return {
      passed: verdict === 'passed',
      verdict,
      failures,
      unfinished,
      nodeLogs: this.nodeLogs,
      seed,
      ...counts,
      log,
      consumer,
      unavailableMs,
      deliveryMs: this.#deliveryMs,
      faults,
      timeline: this.#timeline,
    };
  }

  #thisSecond(): { acknowledged: number; processed: number } {
    while (this.#timeline.length <= this.elapsedMs / 1_000) this.#timeline.push({ acknowledged: 0, processed: 0 });
    return this.#timeline.at(-1) as { acknowledged: number; processed: number };
  }
}
