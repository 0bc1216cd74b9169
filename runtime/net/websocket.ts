/** Carries a byte stream in binary WebSocket messages. Message boundaries have no meaning. */
import { createServer, type IncomingMessage } from 'node:http';
import { isIP, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { type WebSocket, WebSocketServer } from 'ws';
import { HTTP_HEADER_BYTES_MAX, PROGRESS_BYTES_MIN, WEBSOCKET_MESSAGE_BYTES } from '../../src/model/limits.ts';
import type { WebSocketOptions } from '../ports.ts';
import type { Endpoints } from './stream-socket.ts';

/** A message is buffered whole before the protocol sees it, so input is limited until the node has first responded. */
const UNANSWERED_BYTES_MAX = 256 * 1024;
const UNSUPPORTED_DATA = 1003;
const LOCAL_PAGE = /^https?:\/\/(localhost|127\.0\.0\.1|\[::1\])(:\d+)?$/;

/** Any web page can open a WebSocket to a visitor's machine, so browsers are admitted only by their origin. */
function isAllowed(
  request: IncomingMessage,
  origin: string | undefined,
  origins: readonly string[],
  encrypted: boolean,
): boolean {
  if (origin === undefined || LOCAL_PAGE.test(origin) || origins.includes('*') || origins.includes(origin)) return true;
  // Clients such as paho send the broker's own address. So does a page whose name was rebound to the broker, but it cannot
  // have an IP address for its name, pass the browser's certificate check, or omit the User-Agent.
  const host = hostOf(origin.replace(/^\w+:\/\//, ''));
  const isPage = !isIP(host.replace(/^\[|\]?(:\d+)?$/g, '')) && request.headers['user-agent'] !== undefined;
  return host === hostOf(request.headers.host ?? '') && (!isPage || encrypted);
}

const hostOf = (authority: string): string => authority.toLowerCase().replace(/:(80|443)$/, '');

/** Returns a function that performs the HTTP upgrade on a connection. */
export function websocketUpgrader(
  { protocols, origins, messageBytesMax }: WebSocketOptions,
  endpointsOf: (socket: Socket, request?: IncomingMessage) => Endpoints,
  upgraded: (socket: Socket, stream: Duplex, endpoints: Endpoints) => void,
): (socket: Socket) => void {
  const server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    autoPong: false,
    maxPayload: messageBytesMax,
    handleProtocols: (offered) => protocols.find((protocol) => offered.has(protocol)) ?? false,
    verifyClient({ req, origin }, done) {
      const { encrypted = false } = endpointsOf(req.socket, req);
      // The rules of a port with TLS, such as mqtt.clientCertificates, apply only to encrypted connections.
      if (!encrypted && endpointsOf(req.socket).encrypted) done(false, 403, 'This port serves only wss:// clients.');
      else done(isAllowed(req, origin, origins, encrypted), 403, 'This origin is not in the wsOrigins setting.');
    },
  });
  const http = createServer({ maxHeaderSize: HTTP_HEADER_BYTES_MAX }, (_request, response) => {
    response.writeHead(426, { upgrade: 'websocket', connection: 'close' }).end('This port serves WebSocket clients.\n');
  });
  // Node would drop the last of many headers, which are those of the proxy.
  http.maxHeadersCount = 0;
  http.on('upgrade', (request, socket: Socket, head) => {
    server.handleUpgrade(request, socket, head, (websocket) =>
      upgraded(socket, streamOf(websocket, socket), endpointsOf(socket, request)),
    );
  });
  return (socket) => {
    http.emit('connection', socket);
    socket.resume();
  };
}

function streamOf(websocket: WebSocket, socket: Socket): Duplex {
  const messageBytes = websocket.protocol === 'callboard' ? WEBSOCKET_MESSAGE_BYTES : Infinity;
  let unanswered = 0;
  let ponging = false;
  const count = (chunk: Buffer): void => {
    unanswered += chunk.length;
    if (unanswered > UNANSWERED_BYTES_MAX) stream.destroy(new Error('too much data before the first response'));
  };
  const stream = new Duplex({
    allowHalfOpen: false,
    read: () => websocket.resume(),
    writev(chunks, done) {
      socket.off('data', count);
      let rest = Buffer.concat(chunks.map(({ chunk }) => chunk));
      socket.cork();
      for (; rest.length > messageBytes; rest = rest.subarray(messageBytes))
        websocket.send(rest.subarray(0, messageBytes));
      websocket.send(rest, done);
      socket.uncork();
    },
    final(done) {
      websocket.close();
      done();
    },
    destroy(error, done) {
      websocket.terminate();
      done(error);
    },
  });
  socket.on('data', count);
  let sinceProgress = 0;
  socket.on('data', (chunk: Buffer) => {
    sinceProgress += chunk.length;
    if (sinceProgress < PROGRESS_BYTES_MIN) return;
    sinceProgress = 0;
    stream.emit('progress');
  });
  websocket.on('message', (data, isBinary) => {
    // [MQTT-6.0.0-1]
    if (!isBinary) websocket.close(UNSUPPORTED_DATA, 'only binary messages are accepted');
    else if (!stream.push(data)) websocket.pause();
  });
  // One pong at a time, so that a peer that never reads cannot pile them up.
  websocket.on('ping', (data) => {
    if (ponging) return;
    ponging = true;
    websocket.pong(data, false, () => {
      ponging = false;
    });
  });
  websocket.on('error', (error) => stream.destroy(error));
  websocket.on('close', () => stream.push(null));
  return stream;
}
