/** The bookkeeping behind the state `stalled`, and its form in the native protocol. */
import test from 'ava';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import { Stalls } from '../../../src/plugins/worker/consumer.ts';
import { Progress } from '../../../src/plugins/worker/progress.ts';
import { machineMs } from '../../../src/plugins/worker-protocol.ts';
import { calls } from '../../../src/protocols/native/calls.ts';

test('a call that fails after its partition has moved away leaves no stall', (t) => {
  const stalls = new Stalls({ attempt: async () => undefined, keep: () => undefined });
  const stallOf = (partition: number) => ({
    ...{ partition: id<PartitionId>(partition), place: `in/${partition}` },
    ...{ offset: 0, aloneUntil: 0, attempts: 1, error: 'down' },
  });
  stalls.set(stallOf(1));
  stalls.assign(new Set([id<PartitionId>(2)]));
  for (const partition of [1, 2]) stalls.set(stallOf(partition));
  t.deepEqual(
    stalls.all.map(({ place }) => place),
    ['in/2'],
  );
});

test("another partition's progress counts only for a partition that waits its turn", (t) => {
  const [turns, since] = [{ advancedAt: 0 }, machineMs() - 60_000];
  const [queued, hung] = [new Progress(turns, since), new Progress(turns, since)];
  queued.queuesFor('the mailbox');
  hung.awaits('the write');
  new Progress(turns).advanced();
  queued.awaits('the handler');
  t.deepEqual([queued.wait?.since, hung.wait?.since], [turns.advancedAt, since]);
});

test('a commit that keeps failing stays a failure although the handlers succeed', (t) => {
  const since = machineMs() - 60_000;
  const progress = new Progress(undefined, since);
  progress.failed('the disk is full');
  progress.renew();
  t.deepEqual(progress.wait, { since, text: 'the disk is full', isFailure: true });
  progress.advanced();
  progress.rest();
  t.is(progress.wait, undefined);
});

test('the native protocol sends the state stalled', (t) => {
  const stalled = { state: 'stalled', stalledSince: 1 };
  t.deepEqual(calls.plugins.reply.write({ call: 'plugins', plugins: [stalled] } as never).fields, {
    plugins: [stalled],
  });
  const reply = { connectors: [{ ...stalled, nodes: [stalled] }] };
  t.deepEqual(calls.connectors.reply.write({ call: 'connectors', ...reply } as never).fields, reply);
});
