/** Helpers for the tests of the MQTT bridge. */
import type { ExecutionContext } from 'ava';
import { until } from '../until.ts';
import type { watch } from './peers.ts';

export type Watcher = Awaited<ReturnType<typeof watch>>;

export const bothWays = (port: number, options: object = {}) => {
  const mqtt = { url: `mqtt://127.0.0.1:${port}`, ...options };
  return { up: { to: { mqtt }, deadLetterTopic: 'dead' }, down: { from: { mqtt } } };
};

/** Each side gets each message once. An echo would arrive before the marker that follows it on the same path. */
export async function exchangeWithoutLoops(t: ExecutionContext, here: Watcher, there: Watcher): Promise<void> {
  const lines: string[] = [];
  for (const [index, from] of [here, there, here, here, there, there, here, there].entries()) {
    // The last pairs repeat the payload, which is no echo.
    const payload = String(Math.min(index, 5));
    await from.client.publishAsync('shared', payload, { qos: 1 });
    lines.push(`shared ${payload}`);
    for (const side of [here, there])
      await until(() => side.lines().filter((line) => line.startsWith('shared')).length >= lines.length);
  }
  for (const [index, from] of [here, there, here].entries()) {
    await from.client.publishAsync('end', String(index), { qos: 1 });
    await Promise.all([here, there].map((side) => side.seen(`end ${index}`)));
  }
  for (const side of [here, there])
    t.deepEqual(
      side.lines().filter((line) => line.startsWith('shared')),
      lines,
    );
}
