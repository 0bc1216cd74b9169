/** Many HTTP callers ask keyed actors at once, up to the node's memory and beyond it. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import anyTest from 'ava';
import { connect } from '../../../src/client/index.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { PASSWORD, rule } from '../../support/secure-node.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const folder = mkdtempSync(join(tmpdir(), 'callboard-http-callers-'));
writeFileSync(
  join(folder, 'echo.ts'),
  `import { defineActors } from 'callboard/plugin';
  export default defineActors({
    name: 'echo', partitions: 1, deadlineMs: 60_000, initial: () => ({}),
    receive(message, self) {
      if (message.text() === 'hang') return new Promise((resolve) => (globalThis.release = resolve));
      if (message.text() === 'release') globalThis.release();
      self.reply(message.text().slice(0, 10));
    },
  });`,
);
const node = await startNode({
  ...{ engine: 'memory', memory: 768 * MIB, 'auth.enabled': true, 'admin.password': PASSWORD, 'log.level': 'error' },
  ...{ 'plugin.folder': folder, data: join(folder, 'data') },
});
const client = await connect({ server: node.native, user: 'admin', password: PASSWORD });
await client.admin().addPlugin('echo.ts');
const echo = client.actors('echo');
for (const user of ['ann', 'bob']) {
  await client.access().addUser(user, { password: PASSWORD });
  const rights = ['write topic plugin.echo.inbox', 'read topic plugin.echo.inbox.reply'];
  await client.access().addRules(rights.map((right) => rule(user, right)));
}
const agent = new Agent({ keepAlive: true, maxFreeSockets: 10_000 });
const base = `http://127.0.0.1:${node.admin.port}/api/v1`;

test.after.always(async () => {
  agent.destroy();
  await client.close();
  await node.stop();
  rmSync(folder, { recursive: true });
});

/** Resolves with the status and the body, and rejects if the connection is lost. */
const post = (user: string, verb: string, key: string, body: string): Promise<string> =>
  new Promise((resolve, reject) => {
    const options = { method: 'POST', agent, auth: `${user}:${PASSWORD}` };
    request(`${base}/plugins/echo/actor/${verb}?key=${key}`, options, (response) => {
      response.toArray().then((chunks) => resolve(`${response.statusCode} ${chunks.join('')}`.trim()), reject);
    })
      .on('error', reject)
      .end(body);
  });
const waiting = async (): Promise<number> => (await echo.state('stuck'))?.waiting ?? 0;

for (const callers of [150, 2_000])
  test(`${callers} callers ask and send at the same time`, async (t) => {
    const names = Array.from({ length: callers }, (_, index) => String(index));
    const outcomes = await Promise.all(
      names.map(async (name) => `${await post('ann', 'ask', name, name)} ${await post('ann', 'send', name, name)}`),
    );
    t.deepEqual(outcomes.filter((outcome, index) => outcome !== `200 ${index} 202`).slice(0, 3), []);
  });

test('asks beyond the memory get 503, while other users and other routes still work', async (t) => {
  await echo.send('stuck', 'hang');
  const outcomes: string[] = [];
  const flood = async (user: string, count: number) => {
    const body = 'x'.repeat(200 * KIB);
    await Promise.all(Array.from({ length: count }, async () => outcomes.push(await post(user, 'ask', 'stuck', body))));
  };
  const floods = [flood('ann', 230)];
  await until(() => outcomes.length >= 40);
  t.regex(outcomes[0] ?? '', /^503 .*OVERLOADED.*user ann may have \d+ bytes of HTTP requests to actors/);
  t.is(await post('bob', 'ask', 'other', 'hello'), '200 hello');
  const headers = { authorization: `Basic ${btoa(`ann:${PASSWORD}`)}` };
  t.is((await fetch(`${base}/topics`, { headers })).status, 200);

  floods.push(flood('admin', 100));
  await until(() => outcomes.some((outcome) => /^503 .*too many requests to actors/.test(outcome)));
  await until(async () => (await waiting()) > 0);
  await echo.send('other', 'release');
  await Promise.all(floods);
  t.deepEqual([...new Set(outcomes.map((outcome) => outcome.slice(0, 3)))], ['503', '200']);
  t.is(await post('ann', 'ask', 'stuck', 'again'), '200 again');
});

test('no reply of those asks is in the shared topic', async (t) => {
  t.like(await client.admin().offsets('plugin.echo.inbox.reply', 'end'), [{ offset: 0 }]);
});
