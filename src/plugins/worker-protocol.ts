/** The messages between the plugin host and a plugin's process. */

import type { InterceptCall, PluginCall, PluginOutcome, Rejection } from '../../actors/plugins/contract.ts';
import type { Address, Message } from '../../runtime/actor.ts';
import type { Logger } from '../../runtime/ports.ts';
import type { Credentials, Origin } from '../model/access/access.ts';
import type { OwnerChoice } from '../model/components/actor-owners.ts';
import type { Declaration } from '../model/components/components.ts';
import type { StuckActors } from '../model/components/keyed-actors.ts';
import type { NamedInterceptor } from '../model/components/plugins.ts';
import type { NodeId, PartitionId } from '../model/ids.ts';

/** A monotonic time that all processes of the machine share. */
export const machineMs = (): number => Number(process.hrtime.bigint()) / 1e6;

/** A plugin's own files as one process has loaded them. Contents are in Latin-1. */
export interface PluginCode {
  readonly file: string;
  /** By URL. */
  readonly modules: ReadonlyMap<string, { readonly content: string; readonly format?: string }>;
  /** The URL of each import, by its parent and specifier. */
  readonly imports: ReadonlyMap<string, string>;
  /** What the disk had at each URL that an import could have meant. */
  readonly paths: ReadonlyMap<string, string | null>;
}

export interface WorkerOptions extends OwnerChoice {
  /** Absolute path of the module, or null for the built-in schema validator. */
  readonly file: string | null;
  /** The module is part of Callboard, and loads without the hooks that compile TypeScript. */
  readonly isBuiltIn?: true;
  /** Loaded instead of the files on the disk. */
  readonly pinned?: PluginCode | undefined;
  /** As the operator gave them. */
  readonly options: object;
  readonly node: NodeId;
  /** The node is not part of a cluster. */
  readonly isStandalone?: boolean;
  /** The timeout of the consumer's transactions. */
  readonly transactionMs: number;
  readonly deadlineMs: number;
  readonly memoryBytes: number;
  readonly onFailure: 'open' | 'closed';
}

/** What a plugin declares, with the node's defaults applied. */
export interface Manifest extends Pick<WorkerOptions, 'deadlineMs' | 'onFailure'> {
  readonly name: string;
  readonly intercepts: readonly string[];
  readonly routesTo: readonly string[];
  readonly guardMoves?: boolean;
  readonly consumes: readonly string[];
  /** The `version` of its keyed actors. Absent from a manifest that an earlier release has stored. */
  readonly actorVersion?: number;
  readonly events: boolean;
  readonly receives?: boolean;
  readonly authenticates: boolean;
  readonly identifies: boolean;
  /** Absent for built-in plugins. */
  readonly digest?: string;
  /** Absent from a manifest that an earlier release has stored. */
  readonly declaration?: Declaration;
}

export interface PluginMetric {
  readonly name: string;
  readonly kind: 'counter' | 'gauge';
  value: number;
}

/** A partition that waits, because the `consume` handler failed at this offset. */
export interface Stall {
  readonly partition: PartitionId;
  /** `topic/index` */
  readonly place: string;
  readonly offset: number;
  /** The messages before this offset are delivered one by one. */
  readonly aloneUntil: number;
  /** Failed calls. 0 while it is not known which message of a batch fails. */
  readonly attempts: number;
  /** The size of the next process's batches. */
  readonly batchMax?: number;
  /** The messages of keyed actors that were running alone when a process ended, once for each time. */
  readonly suspects?: readonly string[];
  readonly error: string;
  /** Since when the partition has not advanced, in {@link machineMs}. Absent in an attempt that has not failed. */
  readonly since?: number | undefined;
}

/** Adds the stall of a handler whose process has ended. */
export const withStall = (stalls: readonly Stall[], attempt: Stall, reason: string): Stall[] => [
  ...stalls.filter(({ partition }) => partition !== attempt.partition),
  {
    ...attempt,
    error: reason,
    since: stalls.find(({ partition }) => partition === attempt.partition)?.since ?? machineMs(),
  },
];

/** Work that has not advanced since a time. */
export interface Wait {
  /** Absent unless the work is a partition that this process reads. */
  readonly partition?: PartitionId;
  /** In {@link machineMs}. */
  readonly since: number;
  /** What it waits for, or why it has failed. */
  readonly text: string;
  readonly isFailure: boolean;
}

/** A report has at most this many waits, and a status this many problems. */
export const WAITS_MAX = 10;

/** What a process that has crashed leaves to the next one. */
export interface Unfinished {
  readonly stalls: readonly Stall[];
  readonly waits: readonly Wait[];
}

export interface Consumed {
  messages: number;
  bytes: number;
}

export interface WorkerReport {
  readonly memoryBytes: number;
  readonly metrics: readonly PluginMetric[];
  readonly partitions: number;
  /** What it has consumed since it started. */
  readonly consumed?: Consumed;
  /** Its singleton runs in this process. */
  readonly runsSingleton?: boolean;
  /** Why its keyed actors run on other nodes for now. */
  readonly waiting?: string | undefined;
  readonly stuckActors?: StuckActors | undefined;
  /** The failures first, and then the longest waits. */
  readonly waits: readonly Wait[];
}

interface Expiring {
  /** When the caller stops waiting, in {@link machineMs}. */
  readonly expiresAt?: number;
}

export interface ChainedIntercept extends InterceptCall, Expiring {
  /** The records that earlier interceptors refused. */
  readonly rejected: readonly Rejection[];
  /** The interceptors that guard moves and do not get these records. A route into their topics is refused. */
  readonly unseenBy?: readonly NamedInterceptor[];
  /** Set if a process has ended during this call. The next one announces each record under this number. */
  readonly trace?: number;
}

/** The record of a traced call that is in the interceptor. */
export interface Suspect {
  readonly trace: number;
  readonly index: number;
}

export type LoginCall = Expiring & { readonly kind: 'authenticate'; readonly login: Credentials & Origin };

export interface InterceptOutcome extends PluginOutcome<Rejection[]> {
  /** The last rejected record has missed the deadline, and the process ends. The next one must do the other records. */
  readonly isPartial?: true;
}

export type WorkerCall =
  | Exclude<PluginCall, { kind: 'intercept' | 'manage' | 'connectors' }>
  | ChainedIntercept
  | LoginCall;

/** `tenant` names the plugin in a process that several share. */
export type OfTenant<T> = T & { readonly tenant?: number | undefined };

export type ToWorker =
  | { readonly type: 'load'; readonly options: WorkerOptions; readonly time: readonly number[] }
  /** In a trial, only the `start` handler runs. The consumers and the singleton wait for `activate`. */
  | ({ readonly type: 'start'; readonly isTrial: boolean } & Unfinished)
  | { readonly type: 'activate' }
  | { readonly type: 'stop' }
  /** `time` is a snapshot of the broker's time. */
  | { readonly type: 'ping'; readonly time: readonly number[] }
  | { readonly type: 'call'; readonly id: number; readonly call: WorkerCall; readonly bytes: Uint8Array }
  | { readonly type: 'response'; readonly id: number; readonly response: Message };

export type FromWorker =
  /** Sent also if the code fails to load. */
  | { readonly type: 'code'; readonly code: PluginCode }
  | { readonly type: 'loaded'; readonly manifest: Manifest }
  | { readonly type: 'started' }
  /** A tenant has stopped, or has failed to load for this reason. None of its code runs any more. */
  | { readonly type: 'left'; readonly reason: string | undefined }
  /** A tenant has failed, and its code may still be running. */
  | { readonly type: 'crashed'; readonly reason: string }
  | ({ readonly type: 'pong' } & WorkerReport)
  /** The stall that applies if the process ends before the next such message. */
  | { readonly type: 'attempt'; readonly stall: Stall | null }
  | { readonly type: 'suspect'; readonly suspect: Suspect | null }
  | { readonly type: 'stalls'; readonly stalls: readonly Stall[] }
  | { readonly type: 'outcome'; readonly id: number; readonly outcome: PluginOutcome }
  | { readonly type: 'ask'; readonly id: number; readonly to: Address; readonly message: Message }
  | { readonly type: 'log'; readonly level: keyof Logger; readonly text: string };
