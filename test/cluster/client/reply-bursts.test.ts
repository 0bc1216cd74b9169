/** More replies at once than a mailbox holds, from actors and from a responder on three nodes. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { startCluster } from '../../support/start.ts';

const [COUNT, BYTES] = [100, 1_000_000];
const folder = mkdtempSync(join(tmpdir(), 'callboard-bursts-'));
writeFileSync(
  join(folder, 'large.ts'),
  `import { defineActors } from 'callboard/plugin';
  export default defineActors({ name: 'large', initial: () => 0, receive: (_, self) => self.reply('x'.repeat(${BYTES})) });`,
);
const cluster = await startCluster({ settings: { 'plugin.folder': folder } });

test('a caller that waits gets every reply of a burst', async (t) => {
  t.timeout(240_000);
  const client = await connect(cluster.servers, { onStatus() {} });
  t.teardown(async () => {
    await Promise.allSettled([client.close({ signal: AbortSignal.abort() })]);
    await cluster.stop();
    rmSync(folder, { recursive: true });
  });
  await client.admin().addPlugin('large.ts', {}, { timeoutMs: 120_000 });
  await client.admin().createTopic('work', { partitions: 1 });
  void client.respond({ queue: 'work', topics: 'work', concurrency: COUNT, onError() {} }, () => 'x'.repeat(BYTES));
  const options = { timeoutMs: 60_000 };
  const ask = (key: string) => client.actors('large').ask(key, null, options);
  const request = (key: string) => client.request({ topic: 'work', key }, options);
  for (const call of [ask, request]) {
    const sizes = Array.from({ length: COUNT }, async (_, key) => (await call(String(key))).value?.length);
    t.deepEqual(await Promise.all(sizes), Array(COUNT).fill(BYTES));
  }
});
