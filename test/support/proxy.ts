/** A TCP relay that sends the PROXY protocol. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import type { ExecutionContext } from 'ava';
import type { ProxiedEnds } from '../../runtime/net/proxy-header.ts';

/** A version 2 header for IPv4. With `usedTls`, a field says so after another one. */
export function binaryHeader(ends: Omit<ProxiedEnds, 'encrypted'>, usedTls = false): Buffer {
  const word = (value: number) => [value >> 8, value & 255];
  const addresses = [ends.remoteAddress, ends.localAddress].flatMap((address) => address.split('.').map(Number));
  const fields = usedTls ? [1, 0, 2, 104, 50, 0x20, 0, 5, 1, 0, 0, 0, 0] : [];
  const body = [...addresses, ...word(ends.remotePort), ...word(ends.localPort), ...fields];
  return Buffer.concat([Buffer.from('\r\n\r\n\0\r\nQUIT\n!\x11'), Buffer.from([...word(body.length), ...body])]);
}

/** Returns the relay's port. It sends `header` in one write with the client's first bytes. */
export async function startProxy(t: ExecutionContext, port: number, header: Buffer | string, from = '127.0.0.2') {
  const server = createServer((client) => {
    const upstream = connect({ host: '127.0.0.1', port, localAddress: from });
    const close = () => [client, upstream].map((socket) => socket.destroy());
    for (const socket of [client, upstream]) socket.on('error', close);
    t.teardown(() => void close());
    upstream.pipe(client);
    client.once('data', (first: Buffer) => {
      upstream.write(Buffer.concat([Buffer.from(header), first]));
      client.pipe(upstream);
    });
  }).listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}
