/** Many concurrent requests that are cheap to send and expensive to serve. The node must bound their memory. */
import test from 'ava';
import { COMMIT_METADATA_CHARS_MAX, REQUESTS_IN_FLIGHT_MAX } from '../../../src/model/limits.ts';
import { codeOf, type Fields, partsOf, RawClient } from '../../support/attacks/raw-client.ts';
import { attacks, type Target, targetOf } from '../../support/attacks/target.ts';
import { sized } from '../../support/long.ts';

const target = targetOf(test);
const PARTITIONS = sized(2_000, 5_000);

async function withTopic(on: Target, partitions: number, run: (by: RawClient, topic: number) => Promise<void>) {
  const client = await RawClient.greeted(on.port);
  const made = await client.request('createTopic', { name: 'wide', partitions, settings: { engine: 'memory' } });
  await run(client, (made.fields.topic as { readonly id: number }).id);
  const other = await RawClient.greeted(on.port);
  await other.request('deleteTopic', { name: 'wide' });
}

for (const call of ['offsets', 'describeTopic'] as const)
  test.serial(
    `each concurrent ${call} request for thousands of partitions succeeds or gets OVERLOADED`,
    attacks(target, { peakMib: 160, leftMib: 160 }, (t, on) =>
      withTopic(on, PARTITIONS, async (client, topic) => {
        const parts = Array.from({ length: PARTITIONS }, (_, partition) => ({ topic, partition, at: 'end' }));
        const fields: Fields = call === 'offsets' ? { parts } : { name: 'wide' };
        t.is(codeOf(await client.request(call, fields)), '');
        const count = sized(8, 200);
        const responses = await Promise.all(Array.from({ length: count }, () => client.request(call, fields)));
        const codes = new Set(responses.map(codeOf));
        t.true(codes.has(''), 'some succeed');
        t.true(
          [...codes].every((code) => code === '' || code === 'OVERLOADED'),
          [...codes].join(),
        );
      }),
    ),
  );

test.serial(
  'large responses are not built while the client is not reading',
  attacks(target, { peakMib: 192, leftMib: 192 }, (t, on) =>
    withTopic(on, 2_000, async (client, topic) => {
      const metadata = 'x'.repeat(COMMIT_METADATA_CHARS_MAX);
      for (let from = 0; from < 2_000; from += 200) {
        const offsets = Array.from({ length: 200 }, (_, n) => ({ topic, partition: from + n, offset: 0, metadata }));
        t.is(codeOf(await client.request('commit', { group: 'wordy', member: '', epoch: -1, offsets })), '');
      }
      t.is(partsOf(await client.request('committed', { group: 'wordy' })).length, 2_000);
      client.socket.pause();
      for (let n = 0; n < REQUESTS_IN_FLIGHT_MAX; n++) client.sendRequest('committed', { group: 'wordy' });
      await on.canary.advance(sized(15, 1_000));
      await client.close();
      const other = await RawClient.greeted(on.port);
      t.is(codeOf(await other.request('deleteGroup', { group: 'wordy' })), '');
    }),
  ),
);
