/** Helpers for the tests that redrive dead letters of a connector. */
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { until } from '../until.ts';
import { listen } from './adapters.ts';
import type { startConnectorCluster, startConnectors } from './harness.ts';

export async function race(
  t: ExecutionContext,
  start: typeof startConnectors | typeof startConnectorCluster,
): Promise<void> {
  const state = new Map<string, number>();
  let whileRedriving: ((partition: number) => Promise<unknown>) | undefined;
  const server = createServer(async (request, response) => {
    const { key, value, partition } = (await json(request)) as { key: string; value: number; partition: number };
    if (whileRedriving === undefined) return response.writeHead(400).end();
    // The delay gives the later version its chance to overtake.
    if (value === 1) await whileRedriving(partition).then(() => setTimeout(200));
    state.set(key, value);
    return response.end();
  });
  const http = { url: `http://127.0.0.1:${await listen(t, server)}`, format: 'single', envelope: true, keyed: true };
  const { admin, producer, status, redrive } = await start(t, { c: { from: { topic: 'in' }, to: { http } } });
  await admin.createTopic('in', { partitions: 3 });
  const send = (partition: number, value: string) =>
    producer.send({ topic: 'in', partition, key: `k${partition}`, value });
  for (const partition of [0, 1, 2]) await send(partition, '1');
  await status('c', ({ deadLetters }) => deadLetters === 3);
  whileRedriving = (partition) => send(partition, '2');
  await until('the redrive', () => redrive('c'));
  await status('c', ({ written }) => written === 6);
  t.deepEqual([...state.values()], [2, 2, 2]);
}
