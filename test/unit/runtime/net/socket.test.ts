/** Behaviour specific to real TCP sockets: the shared read buffer and address formatting. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, Socket as NetSocket, type Server } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import {
  acceptDirectly,
  formatAddress,
  type OwnedSocket,
  PlainSocket,
  readAs,
  readingInto,
  TcpSocket,
} from '../../../../runtime/net/socket.ts';
import { needs } from '../../../support/optional.ts';

test('reads into the memory it was given, without a buffer of its own', async (t) => {
  const memory = new Uint8Array(16);
  const server = createServer({ pauseOnConnect: true }, (raw) => {
    const socket = new TcpSocket(readAs(raw, readingInto(memory)));
    socket.attach({
      data: (chunk) => {
        t.is(chunk.buffer, memory.buffer);
        socket.write([chunk.slice()], () => {});
      },
      closed: () => server.close(),
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const sent = Buffer.from('more than the memory takes at once, so in several pieces');
  client.write(sent);
  let echoed = '';
  for await (const piece of client) {
    echoed += piece;
    if (echoed.length === sent.length) client.end();
  }
  t.is(echoed, sent.toString());
});

test('falls back to data events if the socket has no handle', async (t) => {
  const heard: string[] = [];
  const raw = new NetSocket();
  raw.pause();
  const owned = readAs(raw, readingInto(new Uint8Array(16)));
  t.true(Object.is(owned, raw));
  const socket = new TcpSocket(owned);
  socket.attach({ data: (chunk) => heard.push(Buffer.from(chunk).toString()), closed: (reason) => heard.push(reason) });
  raw.push('heard');
  await new Promise((resolve) => setImmediate(resolve));
  t.deepEqual(heard, ['heard']);
  socket.destroy();
  raw.push('not heard');
  await once(raw, 'close');
  t.deepEqual(heard, ['heard', 'destroyed']);
});

test('formats IPv4, IPv6 and unknown addresses', (t) => {
  t.is(formatAddress('10.0.0.1', 80), '10.0.0.1:80');
  t.is(formatAddress('::1', 80), '[::1]:80');
  t.is(formatAddress(undefined, undefined), 'unknown');
});

test('tryWrite stops at a full send buffer, and never overtakes a pending write', async (t) => {
  const server = createServer({ pauseOnConnect: true });
  t.teardown(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [raw] = await once(server, 'connection');
  const socket = new PlainSocket(readAs(raw, readingInto(new Uint8Array(16))));
  const views = [Buffer.alloc(30_000, 1), Buffer.alloc(30_000, 1)];
  let total = 0;
  for (let count = socket.tryWrite(views); count > 0; count = socket.tryWrite(views)) total += count;
  t.true(total > 0);
  const rest = Buffer.alloc(8_000_000, 2);
  socket.write([rest], () => {});
  t.is(socket.tryWrite(views), 0);
  socket.end();
  t.true(Buffer.concat(await client.toArray()).equals(Buffer.concat([Buffer.alloc(total, 1), rest])));
  socket.destroy();
  t.is(socket.tryWrite(views), 0);
});

const onLinux = needs('linux');

/** The client does not read yet. */
async function directPair(
  t: ExecutionContext,
): Promise<{ client: NetSocket; socket: PlainSocket; closed: Promise<string> }> {
  const server = createServer(() => t.fail('Node has wrapped the connection'));
  t.teardown(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const accepted = new Promise<OwnedSocket>((resolve) =>
    acceptDirectly(server, 60_000, readingInto(new Uint8Array(16)), resolve),
  );
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  t.teardown(() => client.destroy());
  const socket = new PlainSocket(await accepted);
  return { client, socket, closed: new Promise((closed) => socket.attach({ data() {}, closed })) };
}

onLinux('a connection that is accepted directly inherits the keep-alive of its listener', async (t) => {
  const { socket } = await directPair(t);
  const hexPort = (address: string): string =>
    Number(address.split(':')[1]).toString(16).toUpperCase().padStart(4, '0');
  // After the addresses come the state, the queues and the timer, whose kind 2 is the keep-alive.
  const entry = `:${hexPort(socket.local)} 0100007F:${hexPort(socket.remote)} 01 \\S+ 02:`;
  t.regex(readFileSync('/proc/net/tcp', 'utf8'), new RegExp(entry));
});

test('leaves a listener alone whose handle takes no options', (t) => {
  const onconnection = (): void => {};
  const _handle = { onconnection };
  acceptDirectly({ _handle } as unknown as Server, 60_000, readingInto(new Uint8Array(16)), () => t.fail());
  t.is(_handle.onconnection, onconnection);
});

onLinux('a socket whose peer is done closes without waiting for it, and its output still arrives', async (t) => {
  const { client, socket, closed } = await directPair(t);
  const views = [Buffer.alloc(30_000)];
  let total = 0;
  for (let count = socket.tryWrite(views); count > 0; count = socket.tryWrite(views)) total += count;
  socket.end(true);
  await closed;
  t.is(Buffer.concat(await client.toArray()).length, total);
});

for (const closer of ['the socket', 'its peer'])
  onLinux(`output that the system has not taken yet arrives although ${closer} ends`, async (t) => {
    const { client, socket, closed } = await directPair(t);
    socket.write([Buffer.alloc(16_000_000)], () => {});
    if (closer === 'the socket') socket.end(true);
    else client.end();
    t.is(Buffer.concat(await client.toArray()).length, 16_000_000);
    await closed;
  });
