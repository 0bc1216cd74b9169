/** Connections, fetch sessions and large requests reserve heap budget, are rejected without it, and release it. */
import test from 'ava';
import { CONNECTION_BYTES, FETCH_PARTITION_BYTES, PARTITION_REQUEST_BYTES } from '../../../actors/connection-costs.ts';
import { id } from '../../../src/model/ids.ts';
import type { RefusedReply, ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { batchOf, ConnectionWorld } from '../../support/actors/connection/world.ts';
import { until } from '../../support/until.ts';

const fetchOf = (fields: Partial<RequestOf<'fetch'>>): RequestOf<'fetch'> => ({
  call: 'fetch',
  session: 0,
  add: [],
  drop: [],
  bytesMin: 1,
  bytesMax: 1 << 20,
  waitMs: 0,
  ...fields,
});
const place = (partition: number) => ({ topic: id<never>(1), partition: id<never>(partition) });
const add = (partition: number) => ({ ...place(partition), offset: id<never>(0), bytesMax: 1 << 20 });

async function inWorld(heapBudgetBytes: number, run: (world: ConnectionWorld) => Promise<void>): Promise<void> {
  const world = new ConnectionWorld({ heapBudgetBytes });
  try {
    await run(world);
    if (world.failures.length > 0) throw new Error(world.failures.join('\n'));
  } finally {
    await world.close();
  }
}

test('fetch partitions above the budget are rejected until others are released', async (t) => {
  await inWorld(2 * CONNECTION_BYTES + 2 * FETCH_PARTITION_BYTES, async (world) => {
    const first = await world.client();
    const second = await world.client();
    const both = await first.ask<ReplyOf<'fetch'>>(fetchOf({ add: [add(0), add(1)] }));
    t.is(both.call, 'fetch');
    t.is(world.heapBudget.bytes, 2 * CONNECTION_BYTES + 2 * FETCH_PARTITION_BYTES);
    const refused = await second.ask<RefusedReply>(fetchOf({ add: [add(0)] }));
    t.like(refused, { call: 'refused', fault: { code: 'OVERLOADED' } });
    t.regex(refused.fault.message, /no room for 1 more partitions in fetch sessions/);

    await first.ask(fetchOf({ session: both.session, drop: [place(1)] }));
    const one = await second.ask<ReplyOf<'fetch'>>(fetchOf({ add: [add(0)] }));
    t.is(one.call, 'fetch');
    const again = await second.ask<RefusedReply>(fetchOf({ session: one.session, add: [add(1)] }));
    t.like(again, { call: 'refused', fault: { code: 'OVERLOADED' } });
    await first.ask(fetchOf({ session: both.session, close: true }));
    t.is(world.heapBudget.bytes, 2 * CONNECTION_BYTES + FETCH_PARTITION_BYTES);
    t.is((await second.ask<ReplyOf<'fetch'>>(fetchOf({ session: one.session, add: [add(1)] }))).call, 'fetch');

    second.socket.destroy();
    await until(() => world.heapBudget.bytes === CONNECTION_BYTES);
    first.socket.destroy();
    await until(() => world.heapBudget.bytes === 0);
  });
});

test('failed and duplicate fetch partitions use no budget', async (t) => {
  await inWorld(CONNECTION_BYTES + 4 * FETCH_PARTITION_BYTES, async (world) => {
    const client = await world.client();
    const nowhere = { ...add(0), topic: id<never>(99) };
    const fetched = await client.ask<ReplyOf<'fetch'>>(fetchOf({ add: [add(0), add(0), nowhere] }));
    t.deepEqual(
      fetched.parts.map((part) => part.fault?.code),
      ['UNKNOWN_TOPIC'],
    );
    t.is(world.heapBudget.bytes, CONNECTION_BYTES + FETCH_PARTITION_BYTES);
  });
});

test('requests for many partitions reserve budget while in flight', async (t) => {
  await inWorld(2 * CONNECTION_BYTES + 100 * PARTITION_REQUEST_BYTES, async (world) => {
    const first = await world.client();
    const second = await world.client();
    const about = (topic: number): RequestOf<'offsets'> => ({
      call: 'offsets',
      parts: Array.from({ length: 60 }, () => ({ topic: id(topic), partition: id(0), at: 'end' })),
    });
    // Topic 2 never answers.
    first.send(about(2));
    await until(() => world.heapBudget.bytes === 2 * CONNECTION_BYTES + 60 * PARTITION_REQUEST_BYTES);
    t.like(await second.ask(about(1)), { call: 'refused', fault: { code: 'OVERLOADED' } });
    const batch = batchOf(1);
    const parts = Array.from({ length: 60 }, (_, partition) => ({ ...place(partition), batch }));
    const produce = { call: 'produce', timeoutMs: 1_000, parts } as const;
    t.like(await second.ask({ ...produce, acks: 'all' }), { call: 'refused', fault: { code: 'OVERLOADED' } });
    const unheard = second.send({ ...produce, acks: 'none' });

    first.socket.destroy();
    await until(() => world.heapBudget.bytes === CONNECTION_BYTES);
    t.is((await second.ask(about(1))).call, 'offsets');
    t.is(world.heapBudget.bytes, CONNECTION_BYTES);
    t.false(
      second.replies.some(({ correlation }) => correlation === unheard),
      'without acks there is no answer',
    );
  });
});

test('a connection above the budget is rejected until another closes', async (t) => {
  await inWorld(CONNECTION_BYTES, async (world) => {
    const first = await world.client();
    const second = await world.stranger();
    await t.throwsAsync(
      second.until(() => false),
      { message: 'the connection is closed' },
    );
    t.like(second.replies[0]?.reply, { call: 'refused', fault: { code: 'OVERLOADED' } });
    first.socket.destroy();
    await until(() => world.heapBudget.bytes === 0);
    await world.client();
    t.is(world.connections(), 1);
  });
});
