/** The TCP reachability check for advertised addresses. */
import { Resolver } from 'node:dns/promises';
import { createServer, Socket } from 'node:net';
import test from 'ava';
import { reach } from '../../../../runtime/net/reachability.ts';
import { freePort } from '../../../support/node.ts';

test('an open port is reachable and a closed one reports the reason', async (t) => {
  const port = await freePort();
  const server = createServer((socket) => socket.destroy());
  await new Promise<void>((resolve) => server.listen(port, '127.0.0.1', resolve));
  t.is(await reach('127.0.0.1', port, 30_000), null);
  t.is(await reach('localhost', port, 30_000), null, 'localhost needs no DNS query');
  await new Promise((resolve) => server.close(resolve));
  t.is(await reach('127.0.0.1', port, 30_000), 'ECONNREFUSED');
});

test.serial('reports a name that does not resolve', async (t) => {
  const { resolve4, resolve6 } = Resolver.prototype;
  t.teardown(() => void Object.assign(Resolver.prototype, { resolve4, resolve6 }));
  const notFound = () => Promise.reject(new Error('ENOTFOUND'));
  Object.assign(Resolver.prototype, { resolve4: notFound, resolve6: notFound });
  t.is(await reach('unknown.invalid', 9092, 500), 'the host name could not be resolved');
});

test.serial('reports a connection attempt that times out', async (t) => {
  const port = await freePort();
  const { connect } = Socket.prototype;
  // Socket timeouts do not keep the process alive.
  const keepAlive = setInterval(() => {}, 1_000);
  t.teardown(() => {
    Socket.prototype.connect = connect;
    clearInterval(keepAlive);
  });
  Socket.prototype.connect = function (this: Socket) {
    return this;
  };
  t.is(await reach('127.0.0.1', port, 10), 'no response within 10 ms');
});
