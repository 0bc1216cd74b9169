/** A node with less memory than its state needs exits once, and names a `memory` with which it serves. */

import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { TestNode } from '../../support/node.ts';
import { until } from '../../support/until.ts';

const PARTITIONS = 6_000;
const ADVICE = /The memory setting is 256MiB; start the node with --memory (\d+MiB) or more/;
const flagsOf = (memory = '') => ['--shards=1', `--memory=${memory}`];

test('a node names the memory that its state needs, with or without a note of its size', async (t) => {
  const node = await TestNode.start({ flags: flagsOf('1GiB') });
  t.teardown(() => node.dispose());
  const write = async (signal = new AbortController().signal) => {
    const client = await connect({ server: node.server });
    const producer = client.producer();
    const offsets = new Set<number>();
    try {
      await client.admin().createTopic('wide', { partitions: PARTITIONS, ifNotExists: true });
      // One batch keeps all partitions in use at once. An idle partition would free its memory.
      const messages = Array.from({ length: PARTITIONS }, (_, partition) => ({ topic: 'wide', partition, value: 'x' }));
      for (const { offset } of await producer.sendBatch(messages, { signal })) offsets.add(offset);
    } finally {
      await client.close({ signal });
    }
    return offsets;
  };
  const note = join(node.data, 'state-size.json');
  const isNoted = async () => JSON.parse(await readFile(note, 'utf8')).shardMib[0] >= 88;
  // On a busy machine, the first partitions are idle and free their memory before the last ones have been created.
  await until(() => write().then(() => until(isNoted, { retryErrors: true, timeoutMs: 3_000 })), {
    retryErrors: true,
    timeoutMs: 180_000,
  });
  await node.kill();

  await t.throwsAsync(node.startAgain(flagsOf('256MiB')));
  const [, named] = await until(() => ADVICE.exec(node.output));
  t.is(named, '576MiB');

  await writeFile(note, '{"shardMib":');
  // The node may give up while it recovers its partitions.
  await node.startAgain(flagsOf('256MiB')).catch((error) => t.regex(error.message, ADVICE));
  const exited = new AbortController();
  t.teardown(() => exited.abort());
  // Only partitions in use take memory, so the writes go on until the node gives up.
  const writing = (async () => {
    while (!exited.signal.aborted) await write(exited.signal).catch(() => undefined);
  })();
  await until(() => node.output, { accept: (output) => ADVICE.test(output), timeoutMs: 180_000 });
  exited.abort();
  await writing;
  t.notRegex(node.output, /the shard was replaced/);
  await node.kill();

  await rm(note);
  await node.startAgain(flagsOf(named));
  t.false((await write()).has(0), 'every partition has kept its record');
});
