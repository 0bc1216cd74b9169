/** The two NATS implementations of the peer transport: through external servers, and directly between shards. */
import { formatHostPort, parseHostPort } from '../../src/base/host-port.ts';
import { type Pem, pemOf, watchCertificates } from '../net/tls.ts';
import type { TlsFiles } from '../ports.ts';
import { type Endpoint, type EndpointOptions, listenForPeers } from './embedded-endpoint.ts';
import { NatsConnection } from './nats-connection.ts';
import type { Channel, PeerEndpoint, PeerTransport, PeerTransportHandlers } from './peer-transport.ts';
import type { Warn } from './rate-limited-log.ts';

export interface NatsTransportOptions extends EndpointOptions {
  /** `cluster.name`, which keeps the subjects of clusters that share NATS servers apart. */
  readonly namespace: string;
  readonly name: string;
  /** URLs of the NATS servers; empty for the embedded endpoint. */
  readonly servers: readonly string[];
  /** The files from which `tls` was read when the node started. */
  readonly tlsFiles?: TlsFiles | undefined;
}

/** A connection that has sent nothing for this long, or for a failure timeout, belongs to a link that rests. */
const UNUSED_MS = 5_000;

export function createNatsTransport(options: NatsTransportOptions, shard: number, warn: Warn): PeerTransport {
  return options.servers.length > 0 ? throughServers(options, shard, warn) : direct(options, shard, warn);
}

/** Calls `renew` whenever the files hold other valid certificates than before. Returns a function that stops watching. */
function followTls({ tls, tlsFiles }: NatsTransportOptions, warn: Warn, renew: (tls: Pem) => void): () => void {
  if (tls === null || tlsFiles === undefined) return () => {};
  return watchCertificates(
    tlsFiles,
    (renewed) => renew(pemOf(renewed)),
    (reason) => warn({}, reason),
    tls,
  );
}

const encodeEndpoint = ({ name, shard, channel }: PeerEndpoint): string =>
  `${Buffer.from(name).toString('hex')}.${shard}.${channel}`;

/**
 * Each frame carries a reply subject that names its destination. A server sends "no responders" there if the
 * destination has no subscriber, which reveals a dead peer long before the timeout.
 */
function throughServers(options: NatsTransportOptions, shard: number, warn: Warn): PeerTransport {
  const connections = new Map<Channel, NatsConnection>();
  const subjectOf = (endpoint: PeerEndpoint): string => `cb.${options.namespace}.${encodeEndpoint(endpoint)}`;
  const ownSubject = (channel: Channel): string => subjectOf({ name: options.name, shard, channel });
  const replySubject = (to: PeerEndpoint): string => `${ownSubject(to.channel)}.${encodeEndpoint(to)}`;
  const urls = options.servers.map((server) => new URL(server));
  const servers = urls.map((url) => url.host);
  const user = decodeURIComponent(urls[0]?.username ?? '');
  const pass = decodeURIComponent(urls[0]?.password ?? '');
  const credentials = pass ? { user, pass } : user ? { token: user } : {};
  let tls = options.tls ?? (urls[0]?.protocol === 'tls:' ? {} : undefined);
  let stopFollowing: (() => void) | undefined;
  return {
    open(handlers) {
      stopFollowing = followTls(options, warn, (renewed) => {
        tls = renewed;
      });
      for (const channel of shard === 0 ? (['control', 'data'] as const) : (['data'] as const)) {
        const connection = new NatsConnection({
          client: { servers, ...credentials, pingInterval: options.failureTimeoutMs / 4 },
          tls: () => tls,
          subscriptions: {
            [ownSubject(channel)]: (_subject, frame) => handlers.frame(frame),
            [`${ownSubject(channel)}.>`]: (subject) => {
              const [name = '', target] = subject.split('.').slice(-3);
              handlers.unreachable(
                { name: Buffer.from(name, 'hex').toString(), shard: Number(target), channel },
                false,
              );
            },
          },
          disconnected: (reason) => warn({ servers, reason }, 'not connected to a NATS server; retrying'),
          warn,
        });
        connections.set(channel, connection);
      }
    },
    send: (to, frame) => connections.get(to.channel)?.publish(subjectOf(to), frame, replySubject(to)),
    lagMs: (channel) => connections.get(channel)?.lagMs ?? 0,
    close() {
      stopFollowing?.();
      for (const connection of connections.values()) connection.close();
    },
  };
}

const keyOf = ({ name, shard, channel }: PeerEndpoint): string => `${name}/${shard}/${channel}`;

/** Shard `n` listens on the node's cluster port plus `n`, and peers publish straight to it. */
function direct(options: NatsTransportOptions, shard: number, warn: Warn): PeerTransport {
  const connections = new Map<string, NatsConnection>();
  const used = new Set<NatsConnection>();
  let handlers: PeerTransportHandlers | undefined;
  let sweeper: NodeJS.Timeout | undefined;
  let endpoint: Endpoint | undefined;
  let stopFollowing: (() => void) | undefined;
  let { tls } = options;
  const dial = (to: PeerEndpoint): NatsConnection => {
    const { host, port = options.port } = parseHostPort(to.name) ?? { host: to.name };
    return new NatsConnection({
      client: {
        servers: formatHostPort(host, port + to.shard),
        token: options.credential,
        pingInterval: options.failureTimeoutMs,
      },
      tls: () => tls && { ...tls, handshakeFirst: true },
      // A link must be able to wake while the name service is down.
      firstAddress: connections.get(keyOf({ name: to.name, shard: 0, channel: 'data' }))?.address,
      disconnected: () => handlers?.unreachable(to, true),
      warn,
    });
  };
  const closeUnused = (): void => {
    for (const [key, connection] of connections)
      if (!used.has(connection) && connections.delete(key)) connection.close();
    used.clear();
  };
  return {
    open(given) {
      handlers = given;
      sweeper = setInterval(closeUnused, Math.max(UNUSED_MS, options.failureTimeoutMs)).unref();
      endpoint = listenForPeers({ ...options, port: options.port + shard }, given, warn);
      stopFollowing = followTls(options, warn, (renewed) => {
        endpoint?.renew(renewed);
        tls = renewed;
      });
    },
    send(to, frame) {
      if (handlers === undefined) return;
      const key = keyOf(to);
      const connection = connections.get(key) ?? dial(to);
      if (!used.has(connection)) {
        used.add(connection);
        connections.set(key, connection);
      }
      connection.publish('cb', frame);
    },
    close() {
      handlers = undefined;
      clearInterval(sweeper);
      stopFollowing?.();
      endpoint?.close();
      for (const connection of connections.values()) connection.close();
    },
  };
}
