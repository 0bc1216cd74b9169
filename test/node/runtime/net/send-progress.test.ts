/** The progress of a blocked write, on a real socket. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import test from 'ava';
import { sampleSendBuffers, sentBytesOf } from '../../../../runtime/net/send-progress.ts';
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
