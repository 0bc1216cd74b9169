/** Creates native protocol sessions. */

import {
  FETCH_BYTES_MAX,
  FETCH_SESSIONS_MAX,
  IDLE_MS_MAX,
  REQUESTS_IN_FLIGHT_MAX,
  WAIT_MS_MAX,
} from '../../src/model/limits.ts';
import { INDEXED_START } from '../../src/model/queues/named-queue.ts';
import {
  CONFIRMED_JOBS,
  DELAYED_JOBS,
  PROGRESS_NOTICES,
  STOP_NOTICE,
  TOPICS_BY_ID,
} from '../../src/protocols/native/hello.ts';
import { type About, NativeSession } from '../../src/protocols/native/session.ts';
import { RACK_READS } from '../../src/requests/calls/cluster.ts';
import { nodeRoutesOf } from '../requests/cluster.ts';
import type { ListenerInit, SessionFactory } from './listener.ts';

export function nativeSessionFactory(init: ListenerInit, node: number): SessionFactory {
  const { facts, metadata } = init.requests;
  const fixed = {
    software: facts.version,
    node,

    features: [INDEXED_START, STOP_NOTICE, RACK_READS, DELAYED_JOBS, PROGRESS_NOTICES, CONFIRMED_JOBS, TOPICS_BY_ID],
    limits: {
      frameBytes: init.frameBytesMax,
      requestsInFlight: REQUESTS_IN_FLIGHT_MAX,
      fetchSessions: FETCH_SESSIONS_MAX,
      fetchBytes: FETCH_BYTES_MAX,
      waitMs: WAIT_MS_MAX,
      idleMs: IDLE_MS_MAX,
    },
  };
  const standalone = { ...fixed, cluster: facts.cluster, startedAt: facts.startedAt };
  const about = (): About =>
    metadata.clustered ? { ...fixed, cluster: facts.cluster, nodes: nodeRoutesOf(metadata.cluster) } : standalone;
  return () => new NativeSession(init.fields, about());
}
