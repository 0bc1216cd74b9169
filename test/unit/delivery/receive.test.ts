/** How `receive` divides a request among the parts of a queue, against coordinators that the test answers by hand. */
import test from 'ava';
import { receive } from '../../../actors/requests/named-queues/receive.ts';
import type { RequestContext } from '../../../actors/requests/request-context.ts';
import { fault, ok } from '../../../src/model/faults.ts';
import { id } from '../../../src/model/ids.ts';
import { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import type { ReplyOf } from '../../../src/requests/request.ts';
import { NO_SECURITY } from '../../../src/testing/simulation/no-security.ts';

interface Asked {
  readonly ask: { readonly call: string; readonly queue: { readonly partition: number } };
  settle(response: unknown): void;
}

/** Starts a request for partitions 0 and 1, which by default may wait for one second. */
function start(bytesMax = 1_000, waitMs = 1_000) {
  const metadata = new ShardMetadata(id(1));
  const document = { json: JSON.stringify({ name: 'q', kind: 'partition', settings: {}, share: {} }) };
  metadata.documents.get = () => document as never;
  const asked: Asked[] = [];
  const alarms = new Map<number, { at: number; run(): void }>();
  const responses: number[][] = [];
  let [now, numbers] = [0, 0];
  const actor = {
    ask: (_: unknown, message: Asked, settle: Asked['settle']) => asked.push({ ...message, settle }),
    alarm: (at: number, run: () => void) => alarms.set(++numbers, { at, run }) && numbers,
    forget: (number: number) => alarms.delete(number),
  };
  const topics = { locate: (_: unknown, then: (log: unknown) => void) => then(ok(64)) };
  const context = { metadata, security: NO_SECURITY, actor, topics, leasingPolls: new Set(), monotonic: () => now };
  const places = [0, 1].map((partition) => ({ topic: id<never>(1), partition: id<never>(partition) }));
  const request = { call: 'receive', name: 'q', owner: 'o', places, messagesMax: 10, bytesMax, waitMs } as const;
  receive(context as unknown as RequestContext, { ...request, share: true }, (reply) =>
    responses.push(
      (reply as ReplyOf<'receive'>).parts.map(({ queue }) => ('partition' in queue ? queue.partition : -1)),
    ),
  );
  return {
    /** The partitions in each response. */
    responses,
    released: () => asked.filter(({ ask }) => ask.call === 'settle').map(({ ask }) => ask.queue.partition),
    /** Answers the partition's pending acquire, with one batch of that size or with nothing. */
    answer(partition: number, bytes = 0) {
      const at = asked.findIndex(({ ask }) => ask.call === 'acquire' && ask.queue.partition === partition);
      const leased = { batches: [new Uint8Array(bytes)], leases: [{ first: 0, last: 0, leaseId: 1 }] };
      const reply = { messages: [], ...(bytes > 0 ? leased : { batches: [], leases: [] }) };
      asked.splice(at, 1)[0]?.settle({ type: 'queueReply', reply });
    },
    fail(partition: number) {
      const at = asked.findIndex(({ ask }) => ask.call === 'acquire' && ask.queue.partition === partition);
      asked.splice(at, 1)[0]?.settle({ type: 'refused', fault: fault('UNAVAILABLE', 'the coordinator has stopped') });
    },
    cancelled: () => asked.filter(({ ask }) => ask.call === 'cancelAcquire').map(({ ask }) => ask.queue.partition),
    advance(ms: number) {
      now += ms;
      for (const [number, { at, run }] of [...alarms]) if (at <= now && alarms.delete(number)) run();
    },
  };
}

test('a part that does not respond holds up no other, and its late messages are released', (t) => {
  const { responses, released, answer, advance } = start();
  advance(500);
  answer(1, 100);
  advance(500);
  t.deepEqual(responses, [[1]]);
  answer(0, 100);
  t.deepEqual([responses, released()], [[[1]], [0]]);
});

test('an empty response does not wait long for a part that does not respond', (t) => {
  const { responses, answer, advance } = start();
  advance(500);
  advance(1_000);
  answer(1);
  t.deepEqual(responses, []);
  advance(3_000);
  t.deepEqual(responses, [[]]);
});

test('when two parts deliver at once, only the first may exceed the byte limit', (t) => {
  const { responses, released, answer } = start(1_500);
  for (const bytes of [0, 1_000]) for (const partition of [0, 1]) answer(partition, bytes);
  t.deepEqual([responses, released()], [[[0]], [1]]);
});

test('a part that fails ends a long poll early, so that the next request can get its messages', (t) => {
  const { responses, cancelled, answer, fail, advance } = start(1_000, 30_000);
  for (const partition of [0, 1]) answer(partition);
  fail(0);
  advance(1_000);
  t.deepEqual(cancelled(), [1]);
  answer(1);
  advance(100);
  t.deepEqual(responses, [[0]]);
});
