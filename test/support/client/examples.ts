/** Runs the examples of docs/guides/exactly-once.md and docs/guides/business-ids.md in a project that has installed the package. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { ExecutionContext } from 'ava';
import { BusinessId } from '../../../src/client/index.ts';
import { root } from '../source.ts';
import { embedded, numbers, valuesIn } from './embedded.ts';

export async function runClientExamples(t: ExecutionContext, project: string, nodePath: string): Promise<void> {
  const cwd = mkdtempSync(join(project, 'client-'));
  for (const guide of ['exactly-once', 'business-ids']) {
    const page = readFileSync(join(root, 'docs/guides', `${guide}.md`), 'utf8');
    for (const [, name = '', program = ''] of page.matchAll(/<!-- file: (\S+) -->\n```js\n(.*?)^```/gms))
      writeFileSync(join(cwd, name), program);
  }
  const { client, server, stop } = await embedded();
  t.teardown(stop);

  async function runUntil(file: string, expected: RegExp, signal: NodeJS.Signals): Promise<string> {
    const child = spawn(nodePath, [file, '--callboard-server', server], {
      cwd,
      stdio: ['ignore', 'pipe', 'inherit'],
      timeout: 120_000,
    });
    const exit = once(child, 'exit');
    let last = '';
    for await (last of createInterface(child.stdout)) if (!child.killed && expected.test(last)) child.kill(signal);
    t.deepEqual(await exit, signal === 'SIGINT' ? [0, null] : [null, signal], file);
    return last;
  }

  const orders = numbers(101).map((value) => ({ topic: 'orders', partition: 0, value }));
  await client.producer().sendBatch(orders.slice(0, 80));
  await Promise.all([
    runUntil('transactions.mjs', /^invoiced 10$/, 'SIGKILL'),
    runUntil('sqlite.mjs', /^total 55$/, 'SIGKILL'),
  ]);
  await client.producer().sendBatch(orders.slice(80));
  await new BusinessId(client, 'clicks').move({ server });
  const lastLines = await Promise.all([
    runUntil('transactions.mjs', /^invoiced 100$/, 'SIGINT'),
    runUntil('sqlite.mjs', /^total 5\d{3}$/, 'SIGINT'),
    runUntil('business.mjs', /^hello$/, 'SIGINT'),
  ]);
  t.deepEqual(lastLines, ['invoiced 100', 'total 5050', 'hello']);
  t.deepEqual((await valuesIn(client, 'shipments')).sort(), numbers(101).sort());
  t.is((await valuesIn(client, 'invoices')).length, 101);
}
