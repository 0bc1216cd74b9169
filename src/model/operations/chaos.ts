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

/** The faults of the connections between the program and the nodes. */
export const LINK_SCENARIOS = ['reset', 'lost-response', 'silence', 'delay', 'thin-link'] as const;
/** The faults of the program's processes. */
export const PROGRAM_SCENARIOS = ['kill-program', 'sigterm', 'pause-program'] as const;
export type LinkScenario = (typeof LINK_SCENARIOS)[number];
export type ProgramScenario = (typeof PROGRAM_SCENARIOS)[number];
/** A fault that a chaos run can inject. */
export type ChaosScenario =
  | (typeof CHAOS_SCENARIOS)[number]
  | (typeof LINK_SCENARIOS)[number]
  | (typeof PROGRAM_SCENARIOS)[number]
  | 'kill-plugin'
  | 'rolling-restart';

/** The faults that an application run injects by default. */
export const APPLICATION_SCENARIOS: readonly ChaosScenario[] = [
  'delay',
  'reset',
  'kill-program',
  'lost-response',
  'sigterm',
  'silence',
  'kill-leader',
  'thin-link',
  'pause-program',
  'partition',
];

/** The faults that an application run injects by default if the application is a plugin. */
export const PLUGIN_RUN_SCENARIOS: readonly ChaosScenario[] = [
  'kill-plugin',
  'kill-leader',
  'partition',
  'pause',
  'restart',
];

/** Any of these makes the run an application run, which has its own defaults for `scenarios` and `rate`. */
export interface ChaosApplicationOptions {
  /** The value of each message. `{{id}}` stands for its id, `{{uuid}}` for a UUID that ends with the id, and `{{now}}` for the time. */
  readonly message?: string;
  /** The path of a file with such templates, which are sent in turn: one on each line, or a JSON array. */
  readonly samples?: string;
  /** A template for the key of each message, or for its AMQP routing key. */
  readonly key?: string;
  /** Templates for the headers of each message. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Send the messages to this queue, job queue or AMQP queue, which the program or `setup` creates. */
  readonly queue?: string;
  /** Send the messages to `queue` as jobs with this name. */
  readonly job?: string;
  /** Send the messages to this AMQP exchange. */
  readonly exchange?: string;
  /** A template for the MQTT topic name to which the messages are sent. */
  readonly mqttName?: string;
  /** A shell command that prints the ids in the application's database, or a function that returns them. It runs repeatedly. */
  readonly results?: string | (() => readonly (string | number)[] | Promise<readonly (string | number)[]>);
  /** The topic to which the program writes a message with the id of each message that it has processed. */
  readonly outputTopic?: string;
  /**
   * The application's own rule, which is checked once after the application has caught up, while the nodes still run. A shell
   * command breaks the rule if it exits with a code other than 0. A function gets the environment variables of the run, and
   * breaks the rule if it throws or returns false.
   */
  readonly check?: string | ((environment: Readonly<Record<string, string>>) => unknown);
  /** The program prints `sent ID` for messages of its own, in any topic. Each must be in the broker. */
  readonly producer?: boolean;
  /** How many copies of the program run, from 1 to 16. Default: 1. */
  readonly copies?: number;
  /** Start a copy again if it exits, as a supervisor would. Otherwise its exit fails the run. */
  readonly restarts?: boolean;
  /** A shell command that runs once before the program, for example to create queues or tables. */
  readonly setup?: string;
  /** More environment variables for the program and the commands. `{{AMQP_URL}}` and the like stand for those of the run. */
  readonly env?: Readonly<Record<string, string>>;
  /** The program reaches the first node at each protocol's usual port on 127.0.0.1, such as 9092 and 5672. */
  readonly defaultPorts?: boolean;
}

/** What a chaos run tests, and with which faults. */
export interface ChaosOptions extends ChaosApplicationOptions {
  /**
   * Injected in turn, each on the leader of a random partition. Default: all but `rolling-restart`, which runs alone,
   * leaves the program running, and implies `exactlyOnce`. That default covers the faults of nodes; an application run
   * has all faults of the program and its connections instead, with `kill-leader` and `partition`. A plugin
   * that is the application gets `kill-plugin`, `kill-leader`, `partition`, `pause` and `restart`.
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
  /** Messages per second that the harness produces. Default: 200. An application run produces 50. */
  readonly rate?: number;
  /** Default: `chaos`. */
  readonly topic?: string;
  /** The run fails if an acknowledgement takes longer. Default: 15,000. */
  readonly unavailableMsMax?: number;
  /** The command line of a program to test in place of the built-in consumer. Without it, an application run tests the nodes' plugins. */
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
  /** How long `pause-program` lasts. Without this, it outlasts the program's lease or group session. */
  readonly pauseMs?: number;
  /** Settings of every node, by the keys of the settings file. They override those in `config`. */
  readonly settings?: Readonly<Record<string, unknown>>;
  /** The path of a settings file for every node. */
  readonly config?: string;
  /** The path of a file for `callboard apply`. If it has users, rules or apps, the nodes require logins. */
  readonly apply?: string;
  /** The keyed actors in the `plugins` setting belong to this app of the applied file. */
  readonly app?: string;
  /** The first and the last port that the run may use. */
  readonly ports?: readonly [first: number, last: number];
  readonly onProgress?: (line: string) => void;
  readonly signal?: AbortSignal;
  /** Receives what was found until `signal` aborted, before the run rejects. */
  readonly onInterrupted?: (report: ChaosReport) => void;
}

export interface ChaosFault {
  readonly kind: ChaosScenario;
  readonly node: number | null;
  /** The process that was killed, stopped or paused. The program's processes are numbered from 1, in the order of their starts. */
  readonly process?: number;
  /** Since the start of the load. `kill-program` freezes the process at `fromMs`, and has killed it at `toMs`. */
  readonly fromMs: number;
  readonly toMs: number;
}

/** The verdict of a chaos run, and what the run observed. */
export interface ChaosReport {
  readonly passed: boolean;
  /** `none` if the run found no failure but could not finish its checks. */
  readonly verdict: 'passed' | 'failed' | 'none';
  readonly failures: readonly string[];
  /** Why the run could not finish its checks. Nothing is counted as lost by a check that did not finish. */
  readonly unfinished: readonly string[];
  /** The end of each node's log, if the run could not finish or the broker may be at fault. */
  readonly nodeLogs: readonly string[];
  readonly seed: number;
  readonly acknowledged: number;
  readonly processed: number;
  /** Acknowledged messages that the log lacks, holds twice or holds out of order. */
  readonly log: ChaosAnomalies;
  /** The same for what the consumer processed. Redeliveries count as duplicated. */
  readonly consumer: ChaosAnomalies;
  /** In an application run, the messages that the program has reported as sent, if there are any. */
  readonly producer?: { readonly sent: number; readonly lost: number; readonly duplicated: number };
  /** The result of the option `check`, if the run got that far. `output` has the last lines of a command, or a function's error. */
  readonly check?: { readonly verdict: 'passed' | 'failed' | 'none'; readonly output: readonly string[] };
  /** What happened to the first few bad messages, or to a program that stopped working. */
  readonly explanations: readonly ChaosExplanation[];
  /** Observations that do not decide the verdict. */
  readonly notes: readonly string[];
  /** The program's last lines, if the run did not pass. */
  readonly programOutput: readonly string[];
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

/** Each is a section of docs/guides/chaos-failures.md. */
export type ChaosCause =
  | 'acknowledged-before-the-work'
  | 'committed-before-the-work'
  | 'marked-before-the-work'
  | 'processed-twice'
  | 'unclean-shutdown'
  | 'no-reconnection'
  | 'unconfirmed-publish'
  | 'stored-twice'
  | 'subscription-is-not-durable'
  | 'given-up'
  | 'out-of-order'
  | 'killed-before-its-line'
  | 'program-stopped'
  | 'broker-failed'
  | 'unexplained';

/** Why a message or the program failed a check of a chaos run. */
export interface ChaosExplanation {
  /** The message's id, or null if the explanation is about the program. */
  readonly id: string | null;
  /** Which side broke its promise. `unknown` if the history cannot tell. */
  readonly party: 'application' | 'broker' | 'unknown';
  readonly cause: ChaosCause;
  readonly summary: string;
  /** In order. `atMs` is null for what the run found at its end. */
  readonly story: readonly { readonly atMs: number | null; readonly text: string }[];
  /** The section of the manual with the cure, as a path within the package. */
  readonly manual: string;
}
