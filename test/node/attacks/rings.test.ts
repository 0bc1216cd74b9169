/**
 * Maximum-size requests and responses that cross shards, and exceed the message size of the inter-shard ring buffer.
 */

import type { ExecutionContext } from 'ava';
import test from 'ava';
import { COMMIT_METADATA_CHARS_MAX } from '../../../src/model/limits.ts';
import { codeOf, partsOf, RawClient } from '../../support/attacks/raw-client.ts';
import { attacks, type Target, targetOf } from '../../support/attacks/target.ts';

const target = targetOf(test);
/** Enough groups that some have their coordinator on the other shard. */
const GROUPS = ['a', 'b', 'c', 'd', 'e', 'f'];

/** Commits offsets with maximum-size metadata, `atATime` partitions per request, and fetches them in one request. */
async function commitAndRead(t: ExecutionContext, { port }: Target, atATime: number): Promise<void> {
  const client = await RawClient.greeted(port);
  const made = await client.request('createTopic', { name: 'places', partitions: 240, settings: { engine: 'memory' } });
  const { id: topic } = made.fields.topic as { readonly id: number };
  const metadata = 'm'.repeat(COMMIT_METADATA_CHARS_MAX);
  const offsets = Array.from({ length: 240 }, (_, partition) => ({ topic, partition, offset: 1, metadata }));
  try {
    for (const group of GROUPS) {
      for (let next = 0; next < offsets.length; next += atATime) {
        const some = offsets.slice(next, next + atATime);
        t.is(codeOf(await client.request('commit', { group, member: '', epoch: -1, offsets: some })), '', group);
      }
      t.is(partsOf(await client.request('committed', { group })).length, 240, group);
    }
  } finally {
    const other = await RawClient.greeted(port);
    for (const group of GROUPS) await other.request('deleteGroup', { group });
    await other.request('deleteTopic', { name: 'places' });
    await other.close();
  }
}

test.serial(
  'a maximum-size commit succeeds on either shard',
  attacks(target, { peakMib: 128, leftMib: 128 }, (t, on) => commitAndRead(t, on, 240)),
);

test.serial(
  'a large offsets response is returned from either shard',
  attacks(target, { peakMib: 128, leftMib: 128 }, (t, on) => commitAndRead(t, on, 30)),
);
