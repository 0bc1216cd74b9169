/**
 * Interfaces that the entry point injects into the CLI: node startup, settings and process I/O. The import rules do not
 * let the CLI import the broker itself.
 */

import type { Readable, Writable } from 'node:stream';
import type { ListenerStatus } from '../model/listeners.ts';
import type { SettingText } from '../model/manual/setting-descriptions.ts';
import type { ChaosOptions, ChaosReport } from '../model/operations/chaos.ts';
import type { Topic } from '../model/topics/topic.ts';

/** A setting's effective value and its source. */
export interface EffectiveSetting {
  readonly key: string;
  readonly value: unknown;
  /** The value formatted with units, such as `64MiB`. */
  readonly text: string;
  readonly from: 'default' | 'file' | 'environment' | 'flag';
  /** `default`, a file position such as `callboard.yaml:3`, an environment variable, or a flag. */
  readonly where: string;
}

/** The unparsed flags of `start` and `config`. */
export interface StartFlags {
  /** Flag values by setting key. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** The path given with `--config`. */
  readonly config?: string;
}

interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** A node that runs in this process. */
export interface RunningNode {
  /** The address of the native protocol, which `connect` takes as `server`. */
  readonly native: HostPort;
  /** Null if the Kafka listener is disabled. */
  readonly kafka: HostPort | null;
  /** The listeners of all protocols. */
  readonly listeners?: readonly ListenerStatus[];
  /** The address of the portal, the admin API, health checks and metrics. */
  readonly admin: HostPort;
  /** RabbitMQ's management API, on the host of `admin`. */
  readonly managementPort?: number;
  /** False if `admin` serves only health checks and metrics. */
  readonly portal?: boolean;
  /** The node's id. Absent on a standalone node. */
  readonly clusterNode?: number;
  /** Present if clients must log in. */
  readonly auth?: boolean;
  /** Which of `native`, `kafka` and `admin` use TLS. Absent without a certificate. */
  readonly tls?: readonly string[];
  readonly shards: number;
  /** Absolute path of the data folder. */
  readonly folder: string;
  /** `direct` bypasses the page cache; `buffered` is the fallback for file systems without direct I/O. */
  readonly storage: 'direct' | 'buffered';
  /** The default for new topics, like `durability` and `flushIntervalMs`. Together they determine what an ack guarantees. */
  readonly engine: 'local' | 'memory' | 'remote';
  readonly durability: 'fsync' | 'interval';
  readonly flushIntervalMs: number;
  /** Graceful shutdown: rejects new requests, completes in-flight ones and closes the files. */
  stop(): Promise<void>;
  /** Resolves when the node has stopped: with an error if it failed or could not flush a partition, otherwise null. */
  readonly ended: Promise<Error | null>;
}

/** Standard streams, environment and signals. Tests substitute their own. */
export interface Console {
  readonly input: Readable & { readonly isTTY?: boolean };
  readonly output: Writable & { readonly isTTY?: boolean };
  readonly errors: Writable & { readonly isTTY?: boolean };
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Calls `run` on each Ctrl-C or SIGTERM, and when the terminal is closed. Returns a function that removes the handler. */
  onInterrupt(run: () => void): () => void;
  /** Exits the process immediately. */
  exit(code: number): void;
}

/** The metadata log of a stopped node, and the voters that an offline recovery excludes. */
export interface QuorumRecovery {
  readonly node: number;
  readonly lastTerm: number;
  readonly lastIndex: number;
  readonly excluded: readonly number[];
  readonly applied: boolean;
}

/** The cluster and its topics, as a node's data folder knows them. */
export interface FolderMetadata {
  readonly cluster: string;
  readonly topics: readonly Topic[];
}

export interface Dependencies {
  readonly version: string;
  readonly settings: readonly SettingText[];
  /** @throws an error whose `problems` property lists the invalid settings. */
  settingsInForce(flags: StartFlags): Promise<readonly EffectiveSetting[]>;
  /** Returns the process that holds the folder's lock: `dead` if there is none, null if it cannot be identified. */
  holderOf(folder: string): Promise<{ readonly pid: number } | null | 'dead'>;
  /** @throws if the settings are invalid or the node cannot start. */
  startNode(flags: StartFlags): Promise<RunningNode>;
  runChaos(options: ChaosOptions): Promise<ChaosReport>;
  recoverQuorum(folder: string, apply: boolean): Promise<QuorumRecovery>;
  /** Null if the folder has no readable metadata log. */
  readFolderMetadata(folder: string): Promise<FolderMetadata | null>;
}
