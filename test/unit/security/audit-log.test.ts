/** The audit log's search and its limits on logins, and a search of several nodes. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { id } from '../../../src/model/ids.ts';
import { AuditLog } from '../../../src/node/security/audit-log.ts';
import { searchAuditLogs } from '../../../src/node/security/audit-search.ts';
import type { Ask } from '../../../src/plugins/broker.ts';

const entryOf = (resource: string) => ({ time: '2027', user: 'ann', address: '', operation: 'purgeQueue', resource });

function openLog(t: ExecutionContext) {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-audit-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const ignore = (): void => {};
  return { folder, log: new AuditLog(folder, { debug: ignore, info: ignore, warn: ignore, error: ignore }) };
}

test('a search finds the entries of all files, also across the edges of its chunks', async (t) => {
  const { folder, log } = openLog(t);
  const names = Array.from({ length: 900 }, (_, index) => `group:Grüße "${index}"`);
  const filler = `${JSON.stringify(entryOf('topic:other'))}\n`;
  const linesOf = (some: string[]): string =>
    some.map((name) => `${JSON.stringify({ ...entryOf(name), details: 'é'.repeat(200) })}\n${filler}`).join('');
  writeFileSync(join(folder, 'audit.log.9'), linesOf(names.slice(0, 800)));
  writeFileSync(join(folder, 'audit.log'), `${linesOf(names.slice(800))}{"time":"GRÜßE "`);
  const found = await log.read(1_000, 'GRÜßE "');
  t.deepEqual([found.entries.map(({ resource }) => resource), found.more], [names, false]);
  t.like(await log.read(1, 'grüße'), { entries: [{ resource: names[899] }], more: true });
  t.like(await log.read(1, '"0"'), { entries: [{ resource: names[0] }], more: false });
  t.deepEqual(await log.read(1, 'resource'), { entries: [], more: false });
});

test('a list of large entries is cut, and says so', async (t) => {
  const { log } = openLog(t);
  const event = { operation: 'alterAcls', resource: { type: 'user', name: 'bob' }, details: 'x'.repeat(20_000) };
  for (let count = 0; count < 40; count++) log.append({ user: 'ann', address: '' }, event);
  const { entries, more } = await log.read(1_000);
  t.deepEqual([entries.length, more], [31, true]);
});

test("the logins of many devices fill only their own budget, and an administrator's are recorded once", async (t) => {
  const { log } = openLog(t);
  const { now } = Date;
  Date.now = () => 0;
  const logIn = (user: string, address: string, budget: 'clients' | 'administrators', error?: string): void =>
    log.append({ user, address }, { operation: 'login', resource: { type: 'user', name: user }, budget, error });
  for (let device = 0; device < 100_000; device++) {
    logIn(`device-${device}`, '192.0.2.1', 'clients');
    logIn('ANONYMOUS', `2001:db8::${device}`, 'clients', 'AUTHENTICATION_FAILED');
    logIn('root', '192.0.2.1', 'administrators');
  }
  Date.now = () => 3_600_000;
  logIn('root', '192.0.2.1', 'administrators');
  Date.now = now;
  const count = async (search: string): Promise<number> => (await log.read(1_000, search)).entries.length;
  t.deepEqual(await Promise.all(['device-', 'FAILED', 'root', 'not recorded'].map(count)), [200, 200, 2, 2]);
});

test('a search names the nodes that are down, fail or cannot search', async (t) => {
  const nodes = [1, 2, 3, 4].map((node) => ({ node, reachable: node !== 4 }));
  const results = [{ entries: [entryOf('group:a')], more: true }, [entryOf('group:b')]];
  const ask: Ask = async ({ node, name }) => {
    if (node === 3) throw new Error('timeout');
    return { type: 'monitored', result: name.endsWith('.cluster') ? { nodes } : results[node - 1] };
  };
  const unreachable = [3, 4].map((node) => ({ node, reason: 'unreachable' }));
  t.deepEqual(await searchAuditLogs(ask, id(1), 10, 'group'), {
    entries: [{ ...entryOf('group:a'), node: 1 }],
    more: true,
    missing: [{ node: 2, reason: 'outdated' }, ...unreachable],
  });
  t.like(await searchAuditLogs(ask, id(1), 10, ''), { entries: [{ node: 1 }, { node: 2 }], missing: unreachable });
});
