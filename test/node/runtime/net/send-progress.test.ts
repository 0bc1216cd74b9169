/** The progress of a blocked write, on a real socket. */

import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import test from 'ava';
import { grpcUpgrader } from '../../../../runtime/net/grpc.ts';
import { sampleSendBuffers, sentBytesOf } from '../../../../runtime/net/send-progress.ts';
import { CALL_EVENT, encodeCallFrame } from '../../../../src/model/call-frames.ts';
import { MIB } from '../../../../src/model/limits.ts';

test('a slow reader shows progress long before a third of the send buffer is free', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const reader = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [writer] = (await once(server, 'connection')) as [Socket];
  t.teardown(() => {
    writer.destroy();
    reader.destroy();
    server.close();
  });
  writer.write(Buffer.alloc(32 * MIB));
  const sample = async () => {
    for (let left = 3; left > 0; left--) await sampleSendBuffers();
    return Number(sentBytesOf(writer));
  };
  sentBytesOf(writer);
  for (let step = 0; step < 3; step++) {
    const before = await sample();
    let read = 0;
    while ((await sample()) === before) {
      const chunk: Buffer | null = reader.read();
      if (chunk === null) await once(reader, 'readable');
      else read += chunk.length;
    }
    t.true(read < MIB || process.platform !== 'linux', `${read} bytes`);
  }
});

test('a gRPC connection shows progress within one long response', async (t) => {
  let calls!: Duplex & { readonly sentBytes?: number };
  const upgrade = grpcUpgrader({ service: 's', methods: ['m'], messageBytesMax: MIB }, (socket, stream) => {
    calls = stream.once('data', () => stream.write(encodeCallFrame(1, CALL_EVENT.message, Buffer.alloc(9 * MIB))));
    return socket;
  });
  const server = createServer(upgrade).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const session = connectHttp2(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  t.teardown(() => {
    session.destroy();
    server.close();
  });
  const call = session.request({ ':method': 'POST', ':path': '/s/m', 'content-type': 'application/grpc' });
  await once(call, 'response');
  for (let read = 0; read < MIB; ) {
    const chunk: Buffer | null = call.read();
    if (chunk === null) await once(call, 'readable');
    else read += chunk.length;
  }
  while (Number(calls.sentBytes) < MIB / 2) await once(calls, 'progress');
  t.true(Number(calls.sentBytes) < 2 * MIB && calls.writableLength > 0);
});
