/** Measures one waiting `ask` against an acknowledged send, and against itself beside a slow key. */
import { connect } from '../../../src/client/index.ts';
import { percentiles, short } from '../stats.ts';
import { startProgram } from './feed.ts';

const [WARM_UP_CALLS, CALLS] = [500, 1_000];
const KEYS = 24;
const SLOW_MESSAGES = 600;

async function timed(count: number, call: (key: string) => Promise<unknown>) {
  const times = new Float64Array(count);
  for (let at = 0; at < count; at++) {
    const start = performance.now();
    await call(`key-${at % KEYS}`);
    times[at] = performance.now() - start;
  }
  return percentiles(times);
}

export async function measureAsks(): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const node = stack.adopt(await startProgram('replies'), (one) => one.dispose());
  const client = stack.use(await connect({ server: node.server }));
  const [actors, producer] = [client.actors('replies'), client.producer({ lingerMs: 0 })];
  const ask = (key: string) => actors.ask(key, 'x');
  const send = (key: string) => producer.send({ topic: 'events', key, value: 'x' });
  for (const call of [send, ask]) await timed(WARM_UP_CALLS, call);
  const [sent, asked] = [await timed(CALLS, send), await timed(CALLS, ask)];
  await Promise.all(Array.from({ length: SLOW_MESSAGES }, () => actors.send('slow')));
  const beside = await timed(CALLS, ask);
  console.log(
    `One waiting ask: p50 ${short(asked.p50)} ms, ${short(asked.p50 / sent.p50)} times an acknowledged send (${short(sent.p50)} ms)`,
  );
  console.log(
    `Beside a slow key: p99 ${short(beside.p99)} ms, ${short(beside.p99 / asked.p99)} times the p99 without it (${short(asked.p99)} ms)`,
  );
}
