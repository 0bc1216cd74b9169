/**
 * Defines Kafka request handlers and their context. A handler is a generator that yields internal requests and returns
 * the response. Framing and response order are left to the session.
 */

import type { HostPort } from '../../base/host-port.ts';
import type { SaslMechanism } from '../../model/access/access.ts';
import type { Fault } from '../../model/faults.ts';
import type { GroupBounds } from '../../model/groups/group-settings.ts';
import type { Epoch } from '../../model/ids.ts';
import type { ShardMetadata } from '../../model/metadata/shared-metadata.ts';
import type { TopicSettings } from '../../model/topics/topic.ts';
import type { SessionAccess } from '../../requests/session-access.ts';
import type { AnyCall, Call } from './codec/call.ts';
import type { Members, ReadOf, WriteOf } from './codec/schema.ts';
import type { KafkaFetchSession } from './fetch-session.ts';
import type { HandlerSteps, Steps } from './handler-steps.ts';
import type { TopicNames } from './topic-names.ts';

/** The broker's identity and configuration, as reported to Kafka clients. */
export interface Broker {
  readonly node: number;
  readonly cluster: string;
  readonly version: string;
  /** The address advertised to this client. */
  readonly host: string;
  readonly port: number;
  /** All Kafka listeners, with the addresses that they bind and advertise. */
  readonly listeners: readonly {
    readonly name: string;
    readonly protocol: string;
    readonly bound: HostPort;
    readonly advertised: HostPort;
  }[];
  readonly logDir: string;
  /** Static defaults for new topics. */
  readonly defaults: { readonly partitions: number; readonly settings: TopicSettings };
  /** Defaults and bounds for KIP-848 session timeouts and heartbeat intervals. */
  readonly groupBounds: GroupBounds;
  /** Leader epoch of in-memory topics. It increases on every start, because their logs restart empty. */
  readonly memoryEpoch: Epoch;
  /** Absent on a standalone node. */
  readonly topology?: Topology | undefined;
}

export interface Topology {
  readonly metadata: ShardMetadata;
  /** The listener that the client used. Other brokers are advertised with the same one. */
  readonly listener: string;
  /** Clients cannot tell the nodes apart by address, so this one poses as the only broker and forwards their requests. */
  readonly relays?: boolean;
  /** The state log of a group or transactional id. */
  coordinatorOf(group: string): number;
  transactionsOf(transaction: string): number;
}

/** Per-connection state available to handlers. */
export interface Peer {
  readonly access: SessionAccess;
  /** The SASL exchange in progress. If `bare`, its messages have no request header. */
  sasl: { readonly mechanism: SaslMechanism; readonly bare: boolean } | null;
  readonly broker: Broker;
  /** Client id of the request. */
  readonly client: string;
  readonly topics: TopicNames;
  readonly fetchSession: KafkaFetchSession;
}

/** Returned by a handler to close the connection when no response can carry the error, as with acks=0. */
export class Disconnect {
  readonly fault: Fault;

  constructor(cause: Fault) {
    this.fault = cause;
  }
}

export interface Service {
  readonly call: AnyCall;
  /** Lowest and highest supported version. */
  readonly versions: readonly [number, number];
  /** The handler must copy any bytes that it needs from the frame before its first yield. */
  serve(request: unknown, peer: Peer, version: number): Steps;
}

export function service<Q extends Members, S extends Members>(
  call: Call<Q, S>,
  serve: (request: ReadOf<Q>, peer: Peer, version: number) => HandlerSteps<WriteOf<S> | Disconnect | null>,
  { versions = call.versions }: Partial<Pick<Service, 'versions'>> = {},
): Service {
  // The cast is safe: the session decodes the request with this API's codec.
  return { call, versions, serve: serve as Service['serve'] };
}

/** Defines a handler that responds immediately, without internal requests. */
export function immediateService<Q extends Members, S extends Members>(
  call: Call<Q, S>,
  response: (request: ReadOf<Q>, peer: Peer, version: number) => WriteOf<S> | Disconnect,
): Service {
  const serve: Service['serve'] = (request, peer, version) => {
    // The cast is safe: the session decodes the request with this API's codec.
    const value = response(request as ReadOf<Q>, peer, version);
    return { next: () => ({ done: true, value }) };
  };
  return { call, versions: call.versions, serve };
}
