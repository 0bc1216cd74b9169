/** Behaviour specific to real TCP sockets: the shared read buffer and address formatting. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, Socket as NetSocket } from 'node:net';
import test from 'ava';
import { formatAddress, PlainSocket, readAs, readingInto, TcpSocket } from '../../../../runtime/net/socket.ts';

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
