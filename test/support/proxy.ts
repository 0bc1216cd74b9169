/** A TCP relay that sends the PROXY protocol. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import type { ExecutionContext } from 'ava';
import type { ProxiedEnds } from '../../runtime/net/proxy-header.ts';

const word = (value: number) => [value >> 8, value & 255];
const field = (type: number, value: readonly number[]) => [type, ...word(value.length), ...value];

/** The field of a version 2 header about TLS, with a version before the certificate's common name. */
export const sslField = (flags: number, verification: number, name: string | Uint8Array): number[] =>
  field(0x20, [flags, 0, 0, 0, verification, ...field(0x21, [49]), ...field(0x22, [...Buffer.from(name)])]);

/** A version 2 header for IPv4. With `tls`, a field about TLS follows another one. */
export function binaryHeader(ends: Omit<ProxiedEnds, 'encrypted'>, tls: boolean | number[] = false): Buffer {
  const addresses = [ends.remoteAddress, ends.localAddress].flatMap((address) => address.split('.').map(Number));
  const fields = tls ? [...field(1, [104, 50]), ...(tls === true ? field(0x20, [1, 0, 0, 0, 0]) : tls)] : [];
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
