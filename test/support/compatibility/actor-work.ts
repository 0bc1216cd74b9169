/** Leaves work with the actors of plugins/meters.ts, and checks after an upgrade that it continues exactly. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/index.ts';
import { read } from '../plugins.ts';
import { until } from '../until.ts';

const SEEN = 'meters.seen';
const BACKLOG = 50;
const SLOW = { timeoutMs: 120_000 };

/** Checks that the actor has handled its messages with the sequences 1 to `count`, and published for each, once and in order. */
export async function checkSequence(t: ExecutionContext, client: Client, key: string, count: number): Promise<void> {
  const last = count + 1;
  t.is((await client.actors('meters').ask(key, { sequence: last }, SLOW)).json(), last);
  const reports = (await read(client, SEEN, new RegExp(`^${key} ${last} `))).map((report) => report.text());
  t.deepEqual(
    reports.filter((report) => report?.startsWith(`${key} `)),
    Array.from({ length: last }, (_, index) => `${key} ${index + 1} ${index + 1}`),
  );
}

/**
 * Leaves an answered request id, and a message that waits for a retry with a backlog behind it. The last message of the
 * backlog has a request id too. Returns a function that lets the retry succeed, and checks the results.
 */
export async function leaveUnfinishedWork(
  t: ExecutionContext,
  old: Client,
): Promise<(client: Client) => Promise<void>> {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-gate-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const gate = join(folder, 'open');
  const attemptsAt = async (client: Client) => (await client.actors('meters').state('stuck'))?.retry?.attempts ?? 0;

  await old.admin().createTopic(SEEN, { partitions: 1 });
  const meters = old.actors<number>('meters');
  const askFirst = () => meters.ask('answered', { sequence: 1 }, { ...SLOW, requestId: 'first' });
  await until('the actors to start', askFirst, { ...SLOW, retryErrors: true });
  await meters.ask('answered', { sequence: 2 }, SLOW);
  await meters.ask('stuck', { sequence: 1 }, SLOW);
  await meters.send('stuck', { sequence: 2, gate });
  for (let sequence = 3; sequence < BACKLOG; sequence++) await meters.send('stuck', { sequence });
  await meters.send('stuck', { sequence: BACKLOG }, { requestId: 'waiting' });
  const attempts = await until('two failed attempts', () => attemptsAt(old), { accept: (count) => count >= 2 });

  return async (client) => {
    const repeat = async (key: string, sequence: number, requestId: string): Promise<void> => {
      const reply = await client.actors('meters').ask(key, { sequence }, { ...SLOW, requestId });
      t.is(reply.json(), sequence);
      t.not(reply.header('reply-repeated'), undefined);
    };
    await repeat('answered', 1, 'first');
    await checkSequence(t, client, 'answered', 2);

    const before = await attemptsAt(client);
    t.true(before >= attempts, `${before} attempts are stored, and ${attempts} were before the upgrade`);
    await until('another attempt', () => attemptsAt(client), { accept: (count) => count > before });
    t.like(await client.actors('meters').state('stuck'), { state: 1 });
    writeFileSync(gate, '');
    await repeat('stuck', BACKLOG, 'waiting');
    await checkSequence(t, client, 'stuck', BACKLOG);
  };
}
