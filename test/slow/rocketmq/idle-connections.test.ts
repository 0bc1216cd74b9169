/** The idle timeout of gRPC connections. */

import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import test from 'ava';
import { METHODS } from '../../../src/protocols/rocketmq/grpc/schema.ts';
import { grpcPort, wire } from '../../support/rocketmq/broker.ts';
import { grpcStatus } from '../../support/rocketmq/grpc.ts';

test('an unused gRPC connection is closed, unless it has an open call or renews a lease', async (t) => {
  function connection() {
    const session = connectHttp2(`http://127.0.0.1:${grpcPort}`);
    t.teardown(() => session.destroy());
    return session;
  }
  const topic = 'unused';
  const receive = (session: ReturnType<typeof connection>, name: string, fields = {}) => {
    const request = { group: { name }, queue: { topic: { name: topic } }, batchSize: 1, invisibleMs: 600_000 };
    return grpcStatus(session, 'ReceiveMessage', METHODS.ReceiveMessage[0].write({ ...request, ...fields }));
  };
  await wire.send(topic, 'first');
  const [renewing, polling] = [connection(), connection()];
  t.is(await receive(renewing, 'renewing', { autoRenew: true }), 20_000);
  t.is(await receive(polling, 'polling'), 20_000);
  const poll = receive(polling, 'polling', { waitMs: 60_000 });
  const unused = connection();
  t.is(await receive(unused, 'unused'), 20_000);

  await once(unused, 'close');
  t.is(await receive(connection(), 'unused', { waitMs: 500 }), 40_401, 'the lease outlives its connection');
  t.is(await receive(renewing, 'renewing', { waitMs: 500 }), 40_401);
  await wire.send(topic, 'second');
  t.is(await poll, 20_000);
});
