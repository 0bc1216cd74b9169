/** A failure here means a breaking change: fix the code instead of recording the folder again. */

import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import { startRecorded } from '../../support/compatibility/format-4.ts';

test("a recorded folder of format 5 keeps a queue's filter on a field", async (t) => {
  const data = restoreFolder('value-filters');
  t.is(JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format, 5);
  const cluster = await startRecorded(data);
  t.teardown(() => cluster.stop().finally(() => rmSync(data, { recursive: true })));
  await using client = await cluster.connect();
  for await (const message of client.queue({ queue: 'hot', topics: 'readings' })) {
    t.is(message.text(), '{"temps":[40]}');
    break;
  }
});
