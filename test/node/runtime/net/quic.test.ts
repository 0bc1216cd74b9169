/** The QUIC listener and the client's transport, over a link that loses datagrams. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { issue } from '../../../../runtime/net/certificates.ts';
import { listenQuic } from '../../../../runtime/net/quic.ts';
import type { Socket } from '../../../../runtime/ports.ts';
import { MIB } from '../../../../src/model/limits.ts';
import { needs } from '../../../support/optional.ts';
import { until } from '../../../support/until.ts';

const HOST = '127.0.0.1';
const BYTES = 3 * MIB;
const ignore = () => {};

/** Relays one client's datagrams. While `link.isMuted`, those of the server are lost. */
async function relay(t: ExecutionContext, serverPort: number) {
  const socket = createSocket('udp4').bind(0, HOST);
  t.teardown(() => socket.close());
  await once(socket, 'listening');
  const link = { port: socket.address().port, isMuted: false, datagrams: 0 };
  let clientPort = 0;
  socket.on('message', (datagram, { port }) => {
    link.datagrams++;
    if (port !== serverPort) clientPort = port;
    if (port !== serverPort) socket.send(datagram, serverPort, HOST);
    else if (!link.isMuted) socket.send(datagram, clientPort, HOST);
  });
  return link;
}

async function settled(count: () => number) {
  for (let before = -1; before !== count(); await sleep(100)) before = count();
}

needs('quic')('an upload continues after the loss of flow control updates', async (t) => {
  const { loadQuicTransport } = await import('../../../../src/client/network/quic.ts');
  const folder = mkdtempSync(join(tmpdir(), 'callboard-quic-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const authority = issue('test authority');
  for (const [name, text] of Object.entries(issue('node', authority))) writeFileSync(join(folder, name), String(text));
  const tls = { cert: join(folder, 'cert'), key: join(folder, 'key'), ca: '' };
  let received = 0;
  const sockets: Socket[] = [];
  const accept = (socket: Socket) => {
    sockets.push(socket);
    const data = (chunk: Uint8Array) => {
      received += chunk.length;
    };
    return { data, closed: ignore };
  };
  const options = { host: HOST, port: 0, shared: false, tls, quic: { protocols: ['callboard'] } };
  const listening = await listenQuic(options, accept, ignore);
  const link = await relay(t, listening.port);
  const sender = (await loadQuicTransport({ ca: authority.cert })).open(
    { host: HOST, port: link.port },
    { opened: () => sender.write([new Uint8Array(BYTES)]), data: ignore, drained: ignore, closed: ignore },
  );
  t.teardown(async () => {
    sender.close();
    sockets[0]?.destroy();
    await new Promise<void>((resolve) => listening.close(resolve));
  });
  const receiver = await until('the stream', () => sockets[0]);

  // The sender fills the window. The receiver then reads all of it, and its updates are lost.
  for (let round = 0; round < 4; round++) {
    receiver.pause();
    await settled(() => link.datagrams);
    link.isMuted = true;
    receiver.resume();
    await settled(() => received);
    link.isMuted = false;
  }
  await until('the upload', () => received >= BYTES, { timeoutMs: 60_000 });
  t.is(received, BYTES);
});
