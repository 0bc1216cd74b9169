/** Connector types and names that the nodes and the clients share. */
import { deadLetterTopicOf, retryTopicOf } from '../queues/named-queue.ts';

export const CONNECTOR_NAME = /^[A-Za-z0-9][\w-]{0,53}$/;
export const CONNECTOR_NAME_HELP = '1 to 54 letters, digits, _ or -, starting with a letter or digit';
export const CONNECTORS_MAX = 32;
export const SAMPLES_MAX = 100;

/** `replay` only describes the connector, and is refused if a replay could not be carried out. */
export const CONNECTOR_ACTIONS = ['list', 'pause', 'resume', 'reload', 'test', 'setAside', 'replay'] as const;
export type ConnectorAction = (typeof CONNECTOR_ACTIONS)[number];

/**
 * A connector's state is the first of these that it has on any node. `invalid`: its definition in the settings file was
 * refused. `mismatched`: the nodes do not all have the same definition. `stalled`: nothing has failed, but some of its
 * work has not advanced for `plugin.stallMs`.
 */
export const CONNECTOR_STATES = [
  'paused',
  'retrying',
  'invalid',
  'mismatched',
  'stalled',
  'starting',
  'running',
] as const;
export type ConnectorState = (typeof CONNECTOR_STATES)[number];

export function namesOfConnector(name: string) {
  const plugin = `connector-${name}`;
  const group = `plugin.${plugin}`;
  return { plugin, group, deadLetterTopic: deadLetterTopicOf(group), retryTopic: retryTopicOf(group) };
}

/** The counts are of messages, since the nodes started. */
export interface ConnectorProgress {
  readonly state: ConnectorState;
  /** Offsets that are not committed yet, or the rows that wait in an outbox. Null if unknown, as for an incoming bridge. */
  readonly lag: number | null;
  /** Messages written per second, over the last 10 s. */
  readonly rate: number;
  readonly written: number;
  /** Dropped by `where`, mapped to nothing, or skipped, such as an outdated redrive or a loop. */
  readonly filtered: number;
  readonly deadLetters: number;
  /** Deleted from their topic before they were read. */
  readonly missed: number;
  /** Empty if there has been none. */
  readonly lastError: string;
  /** Unix ms, or 0. */
  readonly lastErrorAt: number;
  /** What is wrong now. */
  readonly problems: readonly string[];
  /** Since when it has been failing or waiting, in Unix ms. Absent unless a node is `retrying` or `stalled`. */
  readonly stalledSince?: number;
}

export interface ConnectorNodeStatus extends ConnectorProgress {
  readonly node: number;
  /** The partitions that it reads here. A connector that reads another system has 1 on the node that does so. */
  readonly partitions: number;
  readonly restarts: number;
  readonly memoryBytes: number;
  /** The definition in force as JSON, without secrets. Empty if there is none. */
  readonly definition: string;
}

export interface ConnectorStatus extends ConnectorProgress {
  readonly name: string;
  /** Such as `topic readings` and `postgres`. */
  readonly from: string;
  readonly to: string;
  readonly group: string;
  readonly deadLetterTopic: string;
  /** Its dead letters that are neither redriven nor discarded, or null if unknown. Only the admin API counts them. */
  readonly unresolved?: number | null;
  /** The live nodes whose settings name the connector. */
  readonly nodes: readonly ConnectorNodeStatus[];
}

/** A partition whose last write has failed. */
export interface BlockedPartition {
  readonly topic: string;
  readonly partition: number;
  /** Where the failed write began. A later message may be at fault. */
  readonly offset: number;
  readonly error: string;
}

export const SET_ASIDE_OUTCOMES = ['set aside', 'blocked', 'not failing'] as const;

export interface SetAsideResult extends BlockedPartition {
  /**
   * `set aside`: the message at `offset` is a dead letter. `blocked`: no single message is at fault, or this was a dry run.
   * `not failing`: the partition has recovered by itself, or is still sending the messages before the one at fault.
   */
  readonly outcome: (typeof SET_ASIDE_OUTCOMES)[number];
}

/** Which of the blocked partitions to unblock. By default all. */
export interface SetAsideSelection {
  readonly topic?: string;
  readonly partition?: number;
  /** Only lists them. */
  readonly dryRun?: boolean;
}

export interface ConnectorSample {
  /** Null for a tombstone. */
  readonly value: string | null;
  readonly key?: string;
  /** Default: the connector's first topic. */
  readonly topic?: string;
  readonly headers?: readonly { readonly key: string; readonly value: string }[];
  /** `value` is base64. */
  readonly base64?: boolean;
}

export interface SampleOutput {
  readonly value: string | null;
  /** `value` is base64, because it is not UTF-8 text. */
  readonly base64?: boolean;
  /** Only for a connector that writes topics. For an MQTT bridge, the mapped name. */
  readonly topic?: string;
  readonly key?: string;
}

export interface SampleResult {
  readonly outcome: 'passed' | 'filtered' | 'refused';
  readonly outputs: readonly SampleOutput[];
  /** Why the message would become a dead letter, or a likely mistake in the `where` that dropped it. */
  readonly error?: string;
}

/** `where` and `map` replace those of the connector. An empty text removes them. */
export interface ConnectorTest {
  readonly samples: readonly ConnectorSample[];
  readonly where?: string;
  readonly map?: string;
}
