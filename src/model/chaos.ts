/** The options and the report of a chaos run, shared by the harness and the CLI. */

/** The faults that a run injects by default. */
export const CHAOS_SCENARIOS = [
  'kill-leader',
  'partition',
  'pause',
  'slow-disk',
  'restart',
  'full-disk',
  'all-disks-full',
  'hung-disk',
  'broken-link',
  'corrupt-file',
  'restore-backup',
  'clock-skew',
  'clock-step',
] as const;
export type FaultScenario = (typeof CHAOS_SCENARIOS)[number];
export type ChaosScenario = (typeof CHAOS_SCENARIOS)[number] | 'rolling-restart';

export interface ChaosOptions {
  /**
   * Injected in turn, each on the leader of a random partition. Default: all but `rolling-restart`, which runs alone,
   * leaves the program running, and implies `exactlyOnce`.
   */
  readonly scenarios?: readonly ChaosScenario[];
  /** A node that `rolling-restart` leaves running, for a program whose connection must stay open. */
  readonly keptNode?: number;
  /** Default: 60,000. The run continues until each scenario has been injected once. */
  readonly durationMs?: number;
  /** Determines the targets and lengths of the faults. Default: random. */
  readonly seed?: number;
  /** 3 to 9. Default: 3. */
  readonly nodes?: number;
  /** Messages per second that the harness produces. Default: 200. */
  readonly rate?: number;
  /** Default: `chaos`. */
  readonly topic?: string;
  /** The run fails if an acknowledgement takes longer. Default: 15,000. */
  readonly unavailableMsMax?: number;
  /** The command line of a program to test in place of the built-in consumer. */
  readonly program?: readonly string[];
  /** Fail if the consumer processes a message twice. */
  readonly exactlyOnce?: boolean;
  /** Fail if the program processes a partition out of order. Always checked for the built-in consumer. */
  readonly ordered?: boolean;
  /** Start the load only once the program has printed `ready`. For subscriptions that miss earlier messages. */
  readonly waitsForReady?: boolean;
  /**
   * After the faults, how long to wait without progress for messages that the cluster still holds, on top of their
   * lease. The run then ends without a verdict. Default: 90,000.
   */
  readonly waitMsMax?: number;
  /** Settings of every node, by the keys of the settings file. They override those in `config`. */
  readonly settings?: Readonly<Record<string, unknown>>;
  /** The path of a settings file for every node. */
  readonly config?: string;
  readonly onProgress?: (line: string) => void;
  readonly signal?: AbortSignal;
  /** Receives what was found until `signal` aborted, before the run rejects. */
  readonly onInterrupted?: (report: ChaosReport) => void;
}

export interface ChaosFault {
  readonly kind: ChaosScenario | 'kill-program';
  readonly node: number | null;
  /** Since the start of the load. */
  readonly fromMs: number;
  readonly toMs: number;
}

export interface ChaosReport {
  readonly passed: boolean;
  /** `none` if the run found no failure but could not finish its checks. */
  readonly verdict: 'passed' | 'failed' | 'none';
  readonly failures: readonly string[];
  /** Why the run could not finish its checks. Nothing is counted as lost by a check that did not finish. */
  readonly unfinished: readonly string[];
  /** The end of each node's log, if the run could not finish. */
  readonly nodeLogs: readonly string[];
  readonly seed: number;
  readonly acknowledged: number;
  readonly processed: number;
  /** Acknowledged messages that the log lacks, holds twice or holds out of order. */
  readonly log: ChaosAnomalies;
  /** The same for what the consumer processed. Redeliveries count as duplicated. */
  readonly consumer: ChaosAnomalies;
  /** The longest wait for an acknowledgement. */
  readonly unavailableMs: number;
  /** The longest time from sending a message until it was first processed, from the first fault on. */
  readonly deliveryMs: number;
  readonly faults: readonly ChaosFault[];
  /** One entry per second. */
  readonly timeline: readonly { readonly acknowledged: number; readonly processed: number }[];
}

export interface ChaosAnomalies {
  readonly lost: number;
  readonly duplicated: number;
  readonly reordered: number;
}
