/** A large message that the broker stores a second time: for a delay, or on its way to a keyed actor. */
import { randomBytes } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import { openFlow } from '../../../support/flows.ts';
import type { CallboardSpec, Case, Server, Workload } from '../workload.ts';

const VALUE = randomBytes(100_000);
const LOOPS = 8;
const DELAY_MS = 10;
/** Bounds what a round writes to the disk. */
const CALLS_PER_ROUND_MAX = 2_000;

const plain: CallboardSpec = {};
const withActors: CallboardSpec = {
  prepare: async ({ connect }) => (await connect()).admin().addPlugin('replies.ts', {}, { timeoutMs: 60_000 }),
  settings: { 'plugin.folder': fileURLToPath(new URL('../../plugins/programs', import.meta.url)) },
};

type Run = (index: number, loop: number) => Promise<unknown>;

const large = (server: CallboardSpec, open: (server: Server) => Promise<Run>): Case => ({
  server,
  start: async (site) => ({ loops: LOOPS, callsPerRoundMax: CALLS_PER_ROUND_MAX, run: await open(site) }),
});

/** Each call schedules a message, and waits until a queue's consumer has it. */
async function openDelayed({ connect }: Server): Promise<Run> {
  const [client, consumer] = [await connect(), await connect()];
  await client.admin().createTopic('delayed', { partitions: 1 });
  const waiting: (() => void)[] = [];
  const queue = consumer.queue({ queue: 'delayed', topics: 'delayed', from: 'begin' });
  void queue.run(() => waiting.shift()?.(), { concurrency: 50 });
  return () =>
    Promise.all([
      new Promise<void>((resolve) => waiting.push(resolve)),
      client.schedule({ topic: 'delayed', value: VALUE }, { delayMs: DELAY_MS }),
    ]);
}

async function openAsks({ connect }: Server): Promise<Run> {
  const actors = (await connect()).actors('replies');
  return (_, loop) => actors.ask(`key-${loop}`, VALUE);
}

export const workload: Workload = {
  about: 'a delayed message and an ask of 100 kB, against a plain message through a native queue',
  cases: {
    plain: large(plain, (site) => openFlow(site, 'native queue', { name: 'plain', value: VALUE })),
    delayed: large(plain, openDelayed),
    actor: large(withActors, openAsks),
  },
  ratios: [
    { of: 'delayed', against: 'plain' },
    { of: 'actor', against: 'plain', target: 4 },
  ],
};
