/** If the recorded folder fails, that is a breaking change: fix the code instead of recording it again. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import { checkBacklogs, fillBacklogs, SPILLED_ARCHIVE, startSpilling } from '../../support/compatibility/spilled.ts';
import { callboard } from '../../support/node.ts';
import { contentOf, fill, offloaded, range, TIERED } from '../../support/remote/harness.ts';

const formatOf = (data: string): number => JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format;

test.serial('a recorded folder of format 7 keeps its spilled backlogs', async (t) => {
  const data = restoreFolder(SPILLED_ARCHIVE);
  t.is(formatOf(data), 7);
  const recorded = await startSpilling(data);
  t.teardown(() => recorded.node.dispose());
  await checkBacklogs(t, recorded);
});

test.serial('spilled backlogs are restored from a backup', async (t) => {
  const [source, target] = await Promise.all([startSpilling(), startSpilling()]);
  const backups = mkdtempSync(join(tmpdir(), 'callboard-'));
  t.teardown(() =>
    Promise.all([source.node.dispose(), target.node.dispose()]).then(() => rmSync(backups, { recursive: true })),
  );
  await fillBacklogs(source);
  t.like(await callboard(['backup', 'create', '--to', backups], { server: source.node.server }), { code: 0 });
  t.like(await callboard(['backup', 'restore', '--from', backups], { server: target.node.server }), { code: 0 });
  await checkBacklogs(t, target);
});

test.serial('a spilled backlog is traced and delivered after its records have left for the remote store', async (t) => {
  const store = mkdtempSync(join(tmpdir(), 'callboard-'));
  const { node } = await startSpilling(undefined, [`--remote-url=${pathToFileURL(store)}`]);
  t.teardown(() => node.dispose().then(() => rmSync(store, { recursive: true })));
  const get = async (path: string): Promise<string> =>
    (await fetch(`http://127.0.0.1:${node.adminPort}${path}`)).text();
  await using client = await connect({ server: node.server });
  await client.admin().createTopic('tiered', { settings: TIERED });
  await client.admin().queues.declare('work', { topics: 'tiered', settings: { lengthMax: 1_000 } });
  await fill(client, 'tiered', 0, 150);
  await offloaded(client, 'tiered');
  t.regex(await get('/api/v1/topics/tiered/trace?partition=0&offset=20'), /"name":"work".*"state":"waiting"/);
  const received: number[] = [];
  for await (const message of client.queue({ queue: 'work', topics: 'tiered' })) {
    await message.ack();
    if (received.push(message.value?.equals(contentOf(message.offset)) ? message.offset : -1) === 150) break;
  }
  t.deepEqual(received, range(0, 150));
  const metrics = await get('/metrics');
  t.regex(metrics, /queue_pages\S*loaded\S* [1-9]/);
});
