/** Records what was acknowledged and processed in a chaos run, and checks it against the final log. */
import { stripVTControlCharacters } from 'node:util';
import type {
  ChaosAnomalies,
  ChaosExplanation,
  ChaosFault,
  ChaosOptions,
  ChaosReport,
} from '../../model/operations/chaos.ts';

/** The value of a message that the harness produces. */
export const messageValue = (partition: number, sequence: number): string => `p${partition}-${sequence}`;

/** The harness sends its values as JSON strings, so that they can be jobs. A program may report one with or without the quotes. */
export const unquoted = (text: string): string => /^"(p\d+-\d+)"$/.exec(text)?.[1] ?? text;

/** The stream within which a value must keep its order, and its place there. */
type OrderOf = (value: string) => readonly [stream: string, sequence: number] | undefined;

const byPartition: OrderOf = (value) => {
  const [, partition, sequence] = /^(p\d+)-(\d+)$/.exec(value) ?? [];
  return partition === undefined ? undefined : [partition, Number(sequence)];
};

export interface ProcessEnd {
  readonly process: number;
  readonly atMs: number;
  readonly by: 'kill' | 'sigterm' | 'itself';
  /** The exit code or the signal. */
  readonly outcome: number | string;
}

const EXAMPLES_MAX = 1_000;
const TIMED_MESSAGES_MAX = 500_000;
const TIMES_MAX = 4;
const SENT_MAX = 5_000_000;
const OUTPUT_LINES_MAX = 100;
const OUTPUT_CHARS_MAX = 500;
/** With fewer faults, a bug that every third fault exposes passes more than one run in twenty. */
const TELLING_FAULTS_MIN = 8;

function noteOnFewFaults(count: number): string {
  const percent = Math.round(100 * (2 / 3) ** count);
  return `a pass with only ${count} ${count === 1 ? 'fault' : 'faults'} shows little: a bug that every third fault exposes passes ${percent}% of such runs; run again with a longer duration, such as --duration 3min, and with other seeds`;
}

/** Counts the values of one stream. Order is judged on each value's first appearance. */
export class Observed {
  readonly values = new Set<string>();
  /** The first values that came more than once, with their counts. */
  readonly repeated = new Map<string, number>();
  /** The first values that came too late, each with a value that had overtaken it. */
  readonly overtaken = new Map<string, string>();
  readonly #orderOf: OrderOf;
  readonly #highest = new Map<string, readonly [sequence: number, value: string]>();
  #duplicated = 0;
  #reordered = 0;

  constructor(orderOf = byPartition) {
    this.#orderOf = orderOf;
  }

  /** Returns what is wrong with the value, if anything. */
  add(value: string): 'duplicated' | 'reordered' | null {
    if (this.values.has(value)) {
      if (this.#duplicated++ < EXAMPLES_MAX || this.repeated.has(value))
        this.repeated.set(value, (this.repeated.get(value) ?? 1) + 1);
      return 'duplicated';
    }
    this.values.add(value);
    const [stream, sequence = 0] = this.#orderOf(value) ?? [];
    if (stream === undefined) return null;
    const [highest = 0, later = ''] = this.#highest.get(stream) ?? [];
    if (sequence < highest) {
      if (this.#reordered++ < EXAMPLES_MAX) this.overtaken.set(value, later);
      return 'reordered';
    }
    this.#highest.set(stream, [sequence, value]);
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
  orderOf = byPartition;
  readonly acknowledged: string[] = [];
  readonly log = new Observed((value) => this.orderOf(value));
  consumer = new Observed((value) => (this.#isOrdered ? this.orderOf(value) : undefined));
  /** When the run learned that a message was processed, and from which process if a line said so. */
  readonly processings = new Map<string, { readonly atMs: number; readonly process: number | undefined }[]>();
  /** The program's own messages. `at` is the `performance.now()` of the latest line. */
  readonly sent = new Map<string, { readonly at: number; readonly process: number }>();
  /** In an application run, how often the broker has each of those, once that is known. */
  stored: ReadonlyMap<string, number> | undefined;
  /** Missing messages whose process may have been killed between the work and its line. */
  readonly unreported = new Set<string>();
  readonly faults: ChaosFault[] = [];
  readonly ends: ProcessEnd[] = [];
  /** The exit that has failed the run. */
  fatalExit: ProcessEnd | undefined;
  readonly errors = new Set<string>();
  /** Why the run could not finish its checks. */
  readonly unfinished = new Set<string>();
  readonly notes = new Set<string>();
  readonly explanations: ChaosExplanation[] = [];
  /** The streams that were read to their end, so that what they lack is lost. */
  readonly complete = { log: false, consumer: false };
  nodeLogs: readonly string[] = [];
  deadLettered = 0;
  /** The messages that a plugin has given up on, each with its last error. */
  deadLetters: ReadonlyMap<string, string> = new Map();
  isCheckRunning = false;
  check: ChaosReport['check'];
  /** The harness's own acknowledged messages that the consumer must process. */
  readonly produced: string[] = [];
  /** True until an application's first result. It may not have subscribed yet, so it need not process those messages. */
  isWarmingUp: boolean;
  /** False until the first fault, because the start of the consumer is no pause. */
  timesDeliveries = false;
  hasEnded = false;
  /** When the program last showed progress; -1 for never. */
  workedAtMs = -1;
  readonly #isApplication: boolean;
  readonly #mustConsume: boolean;
  /** The order of a database's rows means something only if the user says so. */
  readonly #isOrdered: boolean;
  readonly #output: string[] = [];
  #unavailableMs = 0;
  #deliveryMs = 0;
  /** When the unprocessed messages were sent. */
  readonly #sentAtMs = new Map<string, number>();
  readonly #timeline: { acknowledged: number; processed: number }[] = [];
  #startedAt = performance.now();
  #resultsReadAtMs: number | undefined;

  constructor({ isApplication = false, mustConsume = false, ordered = false, readsLines = true } = {}) {
    this.#isApplication = isApplication;
    this.#isOrdered = ordered || readsLines;
    this.#mustConsume = mustConsume;
    this.isWarmingUp = isApplication;
  }

  /** Call when the load starts. */
  restartClock(): void {
    this.#startedAt = performance.now();
  }

  get isCutShort(): boolean {
    return this.errors.size + this.unfinished.size > 0;
  }

  get elapsedMs(): number {
    return this.timeOf(performance.now());
  }

  timeOf(now: number): number {
    return Math.round(now - this.#startedAt);
  }

  /** False for a program that only produces. */
  get hasConsumer(): boolean {
    return this.#mustConsume || this.consumer.values.size > 0 || this.sent.size === 0;
  }

  /** Closing the client after a run that could not finish fails its pending calls, which is not a finding. */
  failed(what: string): (error: Error) => void {
    return (error) =>
      void (
        this.hasEnded ||
        this.isCutShort ||
        (this.isWarmingUp ? this.unfinished : this.errors).add(`${what} failed: ${error.message}`)
      );
  }

  recordAcknowledged(value: string, sentAtMs: number, isRequired = true): void {
    this.acknowledged.push(value);
    this.#secondAt(this.elapsedMs).acknowledged++;
    if (isRequired) this.produced.push(value);
    this.#unavailableMs = Math.max(this.#unavailableMs, this.elapsedMs - sentAtMs);
  }

  recordSent(id: string, process: number): void {
    if (this.sent.size === SENT_MAX) {
      this.unfinished.add(`the program has sent more than the ${SENT_MAX} messages that a run can check`);
      return;
    }
    if (this.sent.has(id) && !this.hasConsumer)
      this.notes.add(
        'the program reported some ids as sent more than once; if it reuses ids after a restart, a loss can go unnoticed',
      );
    this.sent.set(id, { at: performance.now(), process });
    if (!this.#isApplication) this.acknowledged.push(id);
    this.#secondAt(this.elapsedMs).acknowledged++;
    if (!this.hasConsumer) this.workedAtMs = this.elapsedMs;
  }

  timeDelivery(value: string): void {
    if (this.timesDeliveries) this.#sentAtMs.set(value, this.elapsedMs);
  }

  recordProcessed(id: string, process?: number): void {
    this.#noteProcessed(id, process);
    this.#secondAt(this.elapsedMs).processed++;
    this.consumer.add(id);
  }

  /**
   * Takes the whole present content of the application's database or output. The new results were written at some time since the
   * previous call, so the timeline spreads them evenly over that time.
   */
  replaceResults(ids: readonly string[]): void {
    const before = this.consumer;
    this.consumer = new Observed(this.#isOrdered ? this.orderOf : () => undefined);
    const added = ids.filter((id) => this.consumer.add(id) !== 'duplicated' && !before.values.has(id));
    const nowMs = this.elapsedMs;
    const spanMs = nowMs - (this.#resultsReadAtMs ?? nowMs);
    this.#resultsReadAtMs = nowMs;
    for (const [index, id] of added.entries()) {
      this.#noteProcessed(id);
      this.#secondAt(nowMs - (spanMs * (index + 0.5)) / added.length).processed++;
    }
  }

  recordOutput(process: number, line: string): void {
    const text = stripVTControlCharacters(line.slice(0, OUTPUT_CHARS_MAX));
    if (this.#output.push(`[process ${process}] ${text}`) > OUTPUT_LINES_MAX) this.#output.shift();
  }

  /** The messages that the consumer has lost, once that is known. */
  get lost(): string[] {
    const missing = this.complete.consumer && this.hasConsumer ? this.consumer.missing(this.produced) : [];
    return missing.filter((id) => !this.unreported.has(id));
  }

  /** The program's own messages that the broker lacks, once that is known. */
  get unstored(): string[] {
    const stored = this.#isApplication ? this.stored : this.complete.log ? this.log.values : undefined;
    return stored === undefined ? [] : [...this.sent.keys()].filter((id) => !stored.has(id));
  }

  report(seed: number, options: ChaosOptions): ChaosReport {
    const { acknowledged, faults, complete, sent } = this;
    const duplicated = [...(this.stored?.values() ?? [])].reduce((sum, count) => sum + count - 1, 0);
    const counts = {
      acknowledged: acknowledged.length,
      processed: this.consumer.values.size,
      log: this.log.anomalies(complete.log ? acknowledged : []),
      consumer: this.consumer.anomalies(this.lost),
      ...(this.#isApplication &&
        sent.size > 0 && { producer: { sent: sent.size, lost: this.unstored.length, duplicated } }),
    };
    const failures = this.#failures(counts, options);
    const unfinished = [...this.unfinished];
    const verdict = failures.length > 0 ? 'failed' : unfinished.length > 0 ? 'none' : 'passed';
    const exits = options.restarts && !this.isWarmingUp ? this.ends.filter(({ by }) => by === 'itself').length : 0;
    return {
      passed: verdict === 'passed',
      verdict,
      failures,
      unfinished,
      explanations: this.explanations,
      notes: [
        ...this.notes,
        ...(exits > 0
          ? [`the program exited by itself ${exits === 1 ? 'once' : `${exits} times`}, and was started again`]
          : []),
        ...(verdict === 'passed' && faults.length < TELLING_FAULTS_MIN ? [noteOnFewFaults(faults.length)] : []),
      ],
      ...(this.check && { check: this.check }),
      programOutput: verdict === 'passed' ? [] : this.#output,
      nodeLogs: this.nodeLogs,
      seed,
      ...counts,
      unavailableMs: this.#unavailableMs,
      deliveryMs: this.#deliveryMs,
      faults,
      timeline: this.#timeline,
    };
  }

  #failures(
    {
      log,
      consumer,
      producer = { sent: 0, lost: 0, duplicated: 0 },
    }: Pick<ChaosReport, 'log' | 'consumer' | 'producer'>,
    { unavailableMsMax = 15_000, exactlyOnce, program, ordered = !program }: ChaosOptions,
  ): string[] {
    const { acknowledged, faults } = this;
    const deadLetters =
      this.deadLettered > 0
        ? `; ${this.deadLetters.size > 0 ? 'plugins' : 'queues'} moved ${this.deadLettered} to dead letters`
        : '';
    const examples = (ids: readonly string[]): string => ids.slice(0, 3).join(', ');
    return [
      ...this.errors,
      !this.isCutShort && faults.length === 0 && 'no fault was injected',
      !this.isCutShort && acknowledged.length === 0 && 'no message was acknowledged',
      log.lost > 0 &&
        `${log.lost} acknowledged messages are missing from the log, such as ${examples(this.log.missing(acknowledged))}`,
      log.duplicated > 0 && `the log has ${log.duplicated} duplicates`,
      log.reordered > 0 && `the log has ${log.reordered} messages out of order`,
      consumer.lost > 0 &&
        `the consumer never processed ${consumer.lost} messages, such as ${examples(this.lost)}${deadLetters}`,
      exactlyOnce && consumer.duplicated > 0 && `the consumer processed ${consumer.duplicated} messages again`,
      ordered && consumer.reordered > 0 && `the consumer processed ${consumer.reordered} messages out of order`,
      producer.lost > 0 &&
        `${producer.lost} messages that the program reported as sent are not in the broker, such as ${examples(this.unstored)}`,
      exactlyOnce &&
        producer.duplicated > 0 &&
        `the broker has ${producer.duplicated} duplicates of the program's messages`,
      this.#unavailableMs > unavailableMsMax &&
        `an acknowledgement took ${this.#unavailableMs} ms; the limit is ${unavailableMsMax} ms`,
    ].filter((failure) => typeof failure === 'string');
  }

  #noteProcessed(id: string, process?: number): void {
    const atMs = this.elapsedMs;
    this.workedAtMs = atMs;
    this.#deliveryMs = Math.max(this.#deliveryMs, atMs - (this.#sentAtMs.get(id) ?? Infinity));
    this.#sentAtMs.delete(id);
    const earlier = this.processings.get(id) ?? [];
    if (earlier.length < TIMES_MAX && this.processings.size < TIMED_MESSAGES_MAX)
      this.processings.set(id, [...earlier, { atMs, process }]);
  }

  #secondAt(atMs: number): { acknowledged: number; processed: number } {
    const second = Math.floor(atMs / 1_000);
    while (this.#timeline.length <= second) this.#timeline.push({ acknowledged: 0, processed: 0 });
    return this.#timeline[second] as { acknowledged: number; processed: number };
  }
}
