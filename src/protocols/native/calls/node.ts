/** node: returns the node's identity, shards and storage status. */
import type { ListenerStatus } from '../../../model/listeners.ts';
import type { NodeReply } from '../../../requests/request.ts';
import { define } from '../call.ts';
import { anyString, flag, integer, list, natural, oneOf, optional, struct } from '../shape.ts';

const shard = struct<NodeReply['shards'][number]>({
  shard: natural(),
  incarnation: natural(),
  state: oneOf('running', 'starting'),
});
const storage = struct<NodeReply['storage']>({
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

export const node = define(
  'node',
  18,
  {},
  {
    version: anyString,
    node: natural(),
    cluster: anyString,
    startedAt: natural(),
    shards: list(shard, 4_096),
    topics: natural(),
    partitions: natural(),
    storage,
    listeners: optional(list(listener, 256)),
    outage: optional(anyString),
    impaired: optional(anyString),
    clockSkewMs: optional(integer(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER)),
    certificates: optional(list(struct({ setting: anyString, expiresAt: natural() }), 256)),
  },
);
