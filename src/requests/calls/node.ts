/** The calls about the responding node. */
import type { Offset, Timestamp } from '../../model/ids.ts';
import type { ListenerStatus } from '../../model/listeners.ts';
import { call, internalCall, type NoFields } from '../call.ts';
import { loginOnly, onCluster } from '../needs.ts';
import { anyInteger } from '../shapes/common.ts';
import { anyString, flag, list, natural, oneOf, optional, struct, structOf } from '../shapes/shape.ts';

export interface NodeDescription {
  readonly version: string;
  readonly node: number;
  readonly cluster: string;
  readonly startedAt: Timestamp;
  readonly shards: readonly {
    readonly shard: number;
    readonly incarnation: number;
    readonly state: 'running' | 'starting';
  }[];
  readonly topics: number;
  readonly partitions: number;
  /** The listeners of all protocols. */
  readonly listeners?: readonly ListenerStatus[];
  /** Why this cluster node is out of service. */
  readonly outage?: string;
  /** Why it leads only the partitions that no other node can. */
  readonly impaired?: string;
  /** How far the machine's clock is ahead of the broker's time. Absent up to a second. */
  readonly clockSkewMs?: number;
  /** When the certificates in use expire, by the setting that names their file. Absent without TLS. */
  readonly certificates?: readonly { readonly setting: string; readonly expiresAt: number }[];
  readonly storage: {
    readonly folder: string;
    readonly direct: boolean;
    readonly freeBytes: number;
    readonly totalBytes: number;
    readonly refusingWrites: boolean;
    /** How long the latest durable writes took on the slowest shard, rounded up. Absent after a minute without one. */
    readonly writeMs?: number;
    /** How long a write has been hanging. Absent while the disk completes its writes. */
    readonly stallMs?: number;
  };
}

const storage = struct<NodeDescription['storage']>({
  folder: anyString,
  direct: flag,
  freeBytes: natural(),
  totalBytes: natural(),
  refusingWrites: flag,
  writeMs: optional(natural()),
  stallMs: optional(natural()),
});
const listener = struct<ListenerStatus>({
  name: anyString,
  title: anyString,
  host: anyString,
  port: natural(),
  error: optional(anyString),
});

const description = struct<NodeDescription>({
  version: anyString,
  node: natural(),
  cluster: anyString,
  startedAt: natural(),
  shards: list(structOf({ shard: natural(), incarnation: natural(), state: oneOf('running', 'starting') }), 4_096),
  topics: natural(),
  partitions: natural(),
  storage,
  listeners: optional(list(listener, 256)),
  outage: optional(anyString),
  impaired: optional(anyString),
  clockSkewMs: optional(anyInteger),
  certificates: optional(list(structOf({ setting: anyString, expiresAt: natural() }), 256)),
});

export const nodeCalls = {
  node: call({ kind: 18, effect: 'read', needs: onCluster('describe'), request: {}, reply: description }),
  /** Returns the high watermark and the log end offset of the catalog's log, and when they were sampled. */
  catalogLog: internalCall<NoFields, { end: Offset; appended: Offset; at: Timestamp }>({
    effect: 'read',
    needs: onCluster('describe'),
  }),
  /** Returns a random UUID, for use as a client instance id. */
  freshId: internalCall<NoFields, { id: string }>({ effect: 'read', needs: loginOnly }),
};
