/**
 * hello: the first frame of a connection. Negotiates the version, identifies both sides and reports the node's limits.
 */

import { CLIENT_ID_CHARS_MAX } from '../../model/limits.ts';
import { nodeRoutes } from '../../requests/calls/cluster.ts';
import {
  anyString,
  integer,
  list,
  natural,
  oneOf,
  optional,
  structOf,
  type TypeOf,
  text,
} from '../../requests/shapes/shape.ts';

export const HELLO_KIND = 0;

export const hello = structOf({
  /** Protocol versions that the client supports. */
  versions: list(integer(0, 255), 16),
  /** Client id, shown in logs and group descriptions. May be empty. */
  client: text(0, CLIENT_ID_CHARS_MAX),
  /** Requested features. The response lists those that are enabled. */
  features: list(text(1, 64), 64),
});
export type Hello = TypeOf<typeof hello>;

export const helloAnswer = structOf({
  /** The negotiated protocol version. */
  version: integer(0, 255),
  /** Version of the node's software. */
  software: anyString,
  node: natural(),
  cluster: anyString,
  /** Node start time in Unix ms. A change tells the client that in-memory topics were reset. */
  startedAt: optional(natural()),
  /** Sent instead of `startedAt` by a cluster node, whose restart resets no topic. */
  nodes: optional(nodeRoutes),
  features: list(anyString, 1_024),
  /** Absent if authentication is off; `optional` if a certificate has identified the client. */
  login: optional(oneOf('required', 'optional')),
  limits: structOf({
    /** Maximum request frame size. */
    frameBytes: natural(),
    /** The node stops reading from the connection at this many outstanding requests. */
    requestsInFlight: natural(),
    fetchSessions: natural(),
    fetchBytes: natural(),
    waitMs: natural(),
    /** A connection with no traffic and no pending request is closed after this time. */
    idleMs: natural(),
  }),
});
export type HelloAnswer = TypeOf<typeof helloAnswer>;

/** A feature: a stopping node ends with SHUTTING_DOWN under correlation id 0, and has not started any unanswered request. */
export const STOP_NOTICE = 'stopNotice';
/** Only a node of 0.6.0 reads this feature. Without it, that node lists a queue's delayed jobs among the scheduled messages. */
export const DELAYED_JOBS = 'delayedJobs';
/** A feature: while a request is arriving slowly, the node tells the client so, which cannot see its own upload advance. */
export const PROGRESS_NOTICES = 'progressNotices';
/** A feature: the node accepts the field `jobs` in a produce request. */
export const CONFIRMED_JOBS = 'confirmedJobs';
/** A feature: the node accepts the field `ids` in a topics request. */
export const TOPICS_BY_ID = 'topicsById';
