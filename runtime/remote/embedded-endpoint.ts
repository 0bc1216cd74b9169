/**
 * The part of a NATS server that peers need to publish to one shard: INFO, CONNECT, PING, PONG, PUB and HPUB. There
 * are no subscriptions and no routing, because every message is for this shard.
 */

import { createServer, type Socket } from 'node:net';
import { createServer as createTlsServer, Server as TlsServer } from 'node:tls';
import { owning, readAs, readingInto } from '../net/socket.ts';
import type { Pem } from '../net/tls.ts';
import { accepts, type Credentials } from './credentials.ts';
import { PEER_FRAME_BYTES_MAX, type PeerTransportHandlers } from './peer-transport.ts';
import type { Warn } from './rate-limited-log.ts';

const LINE_BYTES_MAX = 4_096;
const CONNECT_MS_MAX = 5_000;
const CONNECTIONS_MAX = 4_096;
const LISTEN_RETRY_MS = 200;
const KEEP_ALIVE_MS = 30_000;
const READ_BYTES = 4 * PEER_FRAME_BYTES_MAX;
const LINE_FEED = 10;

export interface EndpointOptions extends Credentials {
  readonly host: string;
  readonly port: number;
  /** With `ca`, peers must present a certificate that it signed. */
  readonly tls: Pem | null;
  /** Also the interval of the peers' pings. */
  readonly failureTimeoutMs: number;
}

export interface Endpoint {
  /** New connections use these certificates. */
  renew(tls: Pem): void;
  /** Closes the listener and its connections. */
  close(): void;
}

type Receiver = Pick<PeerTransportHandlers, 'frame' | 'arriving'>;

export function listenForPeers(options: EndpointOptions, receiver: Receiver, warn: Warn): Endpoint {
  const { host, port, tls } = options;
  const info = { server_id: 'callboard', version: '2.10.0', proto: 1, headers: true, auth_required: true };
  const sockets = new Set<Socket>();
  const track = (socket: Socket): void => void sockets.add(socket.on('close', () => sockets.delete(socket)));
  const onread = readingInto(Buffer.allocUnsafe(READ_BYTES));
  const accept = (raw: Socket): void => {
    const socket = tls ? owning(raw) : readAs(raw, onread);
    track(socket);
    // The server counts the original socket towards its connection limit until that is destroyed.
    socket.on('close', () => raw.destroy());
    let pongedAt = Number.POSITIVE_INFINITY;
    const pong = (): void => {
      pongedAt = performance.now();
      if (!socket.writableNeedDrain) socket.write('PONG\r\n');
    };
    const parser = new NatsParser(options, receiver, pong);
    const reject = (reason: string): void => {
      warn({ from: socket.remoteAddress, reason }, 'rejected a connection to the cluster port');
      socket.owner = null;
      socket.end(`-ERR '${reason}'\r\n`, () => socket.destroy());
    };
    const deadline = setTimeout(() => parser.authenticated || reject('Authentication Timeout'), CONNECT_MS_MAX);
    socket.on('close', () => clearTimeout(deadline));
    socket.on('error', () => socket.destroy());
    socket.owner = {
      onData(chunk) {
        const error = parser.push(chunk as Buffer);
        if (error !== null) reject(error);
        // The peer's ping may be waiting behind these bytes, and its client closes a connection that gets no pong.
        else if (performance.now() - pongedAt > 2 * options.failureTimeoutMs) pong();
      },
    };
    if (tls) socket.on('data', (chunk: Buffer) => socket.owner?.onData(chunk));
    socket.setNoDelay().setKeepAlive(true, KEEP_ALIVE_MS);
    socket.write(`INFO ${JSON.stringify({ ...info, max_payload: PEER_FRAME_BYTES_MAX, tls_required: !!tls })}\r\n`);
  };
  const server = tls
    ? createTlsServer({ ...tls, requestCert: !!tls.ca, handshakeTimeout: CONNECT_MS_MAX }, accept)
    : createServer({ pauseOnConnect: true }, accept);
  let retry: NodeJS.Timeout | undefined;
  server.maxConnections = CONNECTIONS_MAX;
  if (tls) server.on('connection', track);
  server.on('tlsClientError', (error: NodeJS.ErrnoException, socket: Socket) => {
    warn({ reason: error.code }, 'TLS handshake failed on the cluster port');
    socket.destroy();
  });
  server.on('error', (error: Error) => {
    warn({ host, port, reason: error.message }, 'cannot listen on the cluster port; retrying');
    if (!server.listening) retry = setTimeout(() => server.listen(port, host), LISTEN_RETRY_MS);
  });
  server.listen(port, host);
  return {
    renew(renewed) {
      if (server instanceof TlsServer) server.setSecureContext(renewed);
    },
    close() {
      clearTimeout(retry);
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/** Parses one client's byte stream. Lengths are checked, and the client is authenticated, before anything is allocated. */
export class NatsParser {
  authenticated = false;
  readonly #credentials: Credentials;
  readonly #receiver: Receiver;
  readonly #pong: () => void;
  #line = '';
  /** Size of the payload being read, including its CRLF; 0 while a line is being read. */
  #expected = 0;
  #headerBytes = 0;
  #payload: Buffer | null = null;
  #filled = 0;

  constructor(credentials: Credentials, receiver: Receiver, pong: () => void) {
    this.#credentials = credentials;
    this.#receiver = receiver;
    this.#pong = pong;
  }

  /** Returns the NATS error text if the connection must be closed. */
  push(chunk: Buffer): string | null {
    for (let at = 0; at < chunk.length; ) {
      if (this.#expected > 0) {
        const part = chunk.subarray(at, at + this.#expected - this.#filled);
        at += part.length;
        if (!this.#addPayload(part)) return 'Parser Error';
        continue;
      }
      const lineFeed = chunk.indexOf(LINE_FEED, at);
      const end = lineFeed < 0 ? chunk.length : lineFeed + 1;
      if (this.#line.length + end - at > LINE_BYTES_MAX) return 'Maximum Control Line Exceeded';
      this.#line += chunk.toString('latin1', at, end);
      at = end;
      if (lineFeed < 0) break;
      const error = this.#command(this.#line.trim());
      if (error !== null) return error;
      this.#line = '';
    }
    return null;
  }

  /** Returns false if the payload does not end with CRLF. */
  #addPayload(part: Buffer): boolean {
    let payload = part;
    if (part.length < this.#expected) {
      this.#payload ??= Buffer.allocUnsafe(PEER_FRAME_BYTES_MAX + 2);
      this.#payload.set(part, this.#filled);
      this.#filled += part.length;
      if (this.#filled < this.#expected) {
        this.#receiver.arriving?.(this.#payload.subarray(this.#headerBytes, this.#filled));
        return true;
      }
      payload = this.#payload;
    }
    const end = this.#expected - 2;
    this.#expected = this.#filled = 0;
    if (payload.readUInt16BE(end) !== 0x0d0a) return false;
    this.#receiver.frame(payload.subarray(this.#headerBytes, end));
    return true;
  }

  #command(line: string): string | null {
    const [word = '', ...fields] = line.split(/[ \t]+/);
    const operation = word.toUpperCase();
    if (!['CONNECT', 'PING', 'PONG', 'PUB', 'HPUB'].includes(operation)) return 'Unknown Protocol Operation';
    if (operation === 'CONNECT') this.authenticated = this.#hasToken(line.slice(word.length));
    if (!this.authenticated) return 'Authorization Violation: cluster.token differs';
    if (operation === 'PING') this.#pong();
    if (!operation.endsWith('PUB')) return null;
    const total = Number(fields.at(-1));
    const headers = operation === 'HPUB' ? Number(fields.at(-2)) : 0;
    if (!Number.isInteger(total) || !Number.isInteger(headers) || headers < 0 || headers > total) return 'Parser Error';
    if (total > PEER_FRAME_BYTES_MAX) return 'Maximum Payload Violation';
    this.#expected = total + 2;
    this.#headerBytes = headers;
    return null;
  }

  #hasToken(json: string): boolean {
    try {
      return accepts(this.#credentials, JSON.parse(json).auth_token);
    } catch {
      return false;
    }
  }
}
