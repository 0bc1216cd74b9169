/** The calls about the responding node. */
import type { Offset, Timestamp } from '../../model/ids.ts';
import type { ListenerStatus } from '../../model/listeners.ts';
import type { StoreProblem } from '../../model/topics/store-problem.ts';
import { call, internalCall, type NoFields } from '../call.ts';
import { loginOnly, onCluster } from '../needs.ts';
import { anyInteger } from '../shapes/common.ts';
import { anyString, flag, list, natural, oneOf, optional, struct, structOf, type TypeOf } from '../shapes/shape.ts';

const storage = structOf({
  folder: anyString,
  direct: flag,
  freeBytes: natural(),
  totalBytes: natural(),
  refusingWrites: flag,
  /** How long the latest durable writes took on the slowest shard, rounded up. Absent after a minute without one. */
  writeMs: optional(natural()),
  /** How long a write has been hanging. Absent while the disk completes its writes. */
  stallMs: optional(natural()),
});
const listener = struct<ListenerStatus>({
  name: anyString,
  title: anyString,
  host: anyString,
  port: natural(),
  error: optional(anyString),
});

const description = structOf({
  version: anyString,
  node: natural(),
  cluster: anyString,
  startedAt: natural<Timestamp>(),
  shards: list(structOf({ shard: natural(), incarnation: natural(), state: oneOf('running', 'starting') }), 4_096),
  topics: natural(),
  partitions: natural(),
  storage,
  /** The listeners of all protocols. */
  listeners: optional(list(listener, 256)),
  /** Why this cluster node is out of service. */
  outage: optional(anyString),
  /** Why it leads only the partitions that no other node can. */
  impaired: optional(anyString),
  /** How far the machine's clock is ahead of the broker's time. Absent up to a second. */
  clockSkewMs: optional(anyInteger),
  /** The longest-lasting failure of a request to the remote store. Absent while the store works. */
  storeProblem: optional(struct<StoreProblem>({ failingMs: natural(), error: anyString })),
  /** When the certificates in use expire, by the setting that names their file. Absent without TLS. */
  certificates: optional(list(structOf({ setting: anyString, expiresAt: natural() }), 256)),
});
export interface NodeDescription extends TypeOf<typeof description> {}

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
