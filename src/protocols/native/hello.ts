/**
 * hello: the first frame of a connection. Negotiates the version, identifies both sides and reports the node's limits.
 */

import { CLIENT_ID_CHARS_MAX } from '../../model/limits.ts';
import { type NodeRoute, nodeRoutes } from '../../requests/calls/cluster.ts';
import { anyString, integer, list, natural, oneOf, optional, struct, text } from '../../requests/shapes/shape.ts';

export const HELLO_KIND = 0;

export interface Hello {
  /** Protocol versions that the client supports. */
  readonly versions: readonly number[];
  /** Client id, shown in logs and group descriptions. May be empty. */
  readonly client: string;
  /** Requested features. The response lists those that are enabled. */
  readonly features: readonly string[];
}
export interface HelloAnswer {
  /** The negotiated protocol version. */
  readonly version: number;
  /** Version of the node's software. */
  readonly software: string;
  readonly node: number;
  readonly cluster: string;
  /** Node start time in Unix ms. A change tells the client that in-memory topics were reset. */
  readonly startedAt?: number;
  /** Sent instead of `startedAt` by a cluster node, whose restart resets no topic. */
  readonly nodes?: readonly NodeRoute[];
  readonly features: readonly string[];
  /** Absent if authentication is off; `optional` if a certificate has identified the client. */
  readonly login?: 'required' | 'optional';
  readonly limits: {
    /** Maximum request frame size. */
    readonly frameBytes: number;
    /** The node stops reading from the connection at this many outstanding requests. */
    readonly requestsInFlight: number;
    readonly fetchSessions: number;
    readonly fetchBytes: number;
    readonly waitMs: number;
    /** A connection with no traffic and no pending request is closed after this time. */
    readonly idleMs: number;
  };
}

export const hello = struct<Hello>({
  versions: list(integer(0, 255), 16),
  client: text(0, CLIENT_ID_CHARS_MAX),
  features: list(text(1, 64), 64),
});
export const helloAnswer = struct<HelloAnswer>({
  version: integer(0, 255),
  software: anyString,
  node: natural(),
  cluster: anyString,
  startedAt: optional(natural()),
  nodes: optional(nodeRoutes),
  features: list(anyString, 1_024),
  login: optional(oneOf('required', 'optional')),
  limits: struct<HelloAnswer['limits']>({
    frameBytes: natural(),
    requestsInFlight: natural(),
    fetchSessions: natural(),
    fetchBytes: natural(),
    waitMs: natural(),
    idleMs: natural(),
  }),
});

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
