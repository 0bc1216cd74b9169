/** Journal-first appends on a real node, with Kafka requests. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { KIB } from '../../../src/model/limits.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { recordsIn } from '../../mirror/support.ts';
import { append, batch, produceRequest } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { TestNode } from '../../support/node.ts';
import { fillWide, journaledFirst, PACK_ROUNDS, PACKING_FLAGS, packsOf, WIDE_PARTITIONS } from '../../support/packs.ts';
import { until } from '../../support/until.ts';

test('batches keep their order, whether the journal or the partition appends them, and survive a kill', async (t) => {
  const node = await TestNode.start({ flags: PACKING_FLAGS });
  t.teardown(() => node.dispose());
  await using client = await connect({ server: node.server });
  await client.admin().createTopic('cold', { partitions: 1 });
  await client.admin().createTopic('wide', { partitions: WIDE_PARTITIONS });
  const wire = await Wire.connect(node.kafkaPort);
  t.teardown(() => wire.end());
  const values = ['packed'];
  await append(wire, 'cold', batch({ values }));
  await fillWide(client, 0, PACK_ROUNDS);
  await until('a pack', () => packsOf(node.data)[0]);

  await until('an append by the journal', async () => {
    const before = await journaledFirst(node.adminPort);
    await append(wire, 'cold', batch({ values: ['single'] }));
    values.push('single');
    return (await journaledFirst(node.adminPort)) > before;
  });
  for (let round = 0; round < 5; round++) {
    const sent = [`before ${round}`, `too large for the ring ${round} `.padEnd(17 * KIB, 'x'), `behind ${round}`];
    const frames = sent.map((value) => wire.frame(produce, 9, produceRequest('cold', batch({ values: [value] }))));
    wire.send(Buffer.concat(frames));
    for (const value of sent) if ((await wire.nextResponse()) !== null) values.push(value);
  }
  await append(wire, 'cold', batch({ values: ['last'] }));
  values.push('last');

  await node.kill();
  await node.startAgain();
  const start = (record: string): string => record.slice(0, 30);
  t.deepEqual(
    (await recordsIn(client, 'cold')).map(start),
    values.map((value, offset) => start(`${offset}:${value}`)),
  );
});
