/** What has been deleted or has expired leaves nothing behind. */
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import type { Client } from '../../../src/client/index.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import {
  Churn,
  COSTLY_KINDS,
  chargesIn,
  createFiles,
  LISTENERS,
  type Ports,
  settingsFor,
} from '../../support/aging/kinds.ts';
import { freePort } from '../../support/node.ts';
import { runNode } from '../../support/start.ts';

const SETTLE_MS_MAX = 60_000;
/** The primary of a virtual host drops the steps that its secondaries have in groups of 16. */
const KEPT_STEPS_BYTES = 16_000;

/** As a backup would store it, which leaves out the last uses of topics and the entries of undo. */
async function readMetadata(client: Client): Promise<string> {
  const step = (action: 'begin' | 'cut' | 'end') => client.call({ call: 'backup', action, id: 'aging' });
  await step('begin');
  const { bytes } = await step('cut');
  await step('end');
  return Buffer.from(bytes).toString();
}

/** The totals of a deleted app stay for 13 months, under its name and the time of its creation. */
const APP_TOTALS = /gone\d-[\w-]+\/[\da-z]{8}\\*":/g;

/** The names of deleted things in the text, each with what precedes it. */
const namesIn = (text: string): string[] =>
  [...text.matchAll(/gone\d-[\w-]+/g)].map(({ index, 0: name }) => text.slice(Math.max(0, index - 40), index) + name);

test('memory, metadata and metric series are back where they were after every kind of thing has come and gone', async (t) => {
  t.timeout(4 * SETTLE_MS_MAX);
  await using folder = await mkdtempDisposable(join(tmpdir(), 'callboard-aging-'));
  const ports: Record<string, number> = { management: await freePort() };
  for (const listener of LISTENERS) ports[listener] = await freePort();
  const files = createFiles(folder.path);
  const flags = {
    data: join(folder.path, 'data'),
    shards: 2,
    'log.level': 'error',
    'amqp.managementPort': ports.management as number,
    ...Object.fromEntries(LISTENERS.map((listener) => [`${listener}.port`, ports[listener]])),
    ...settingsFor(1_000, files),
  };
  const { settings } = resolveSettings({ flags, machine: thisMachine() });
  const node = await runNode(settings, { connectorFile: files.connectors });
  await using _ = { [Symbol.asyncDispose]: () => node.stop() };
  const churn = await Churn.start([ports as Ports], files);
  await using _root = churn.root;

  /** A user without an account keeps its series while few others have any. See the unit tests of activity. */
  const kinds = Object.entries(churn.kinds).filter(([kind]) => kind !== 'token' && !COSTLY_KINDS.includes(kind));
  const cycle = (prefix: string) => Promise.all(kinds.map(([kind, run]) => run(`${prefix}-${kind}`)));

  async function measure() {
    const [metrics = new Map<string, number>()] = await churn.metrics();
    const metadata = await readMetadata(churn.root);
    const { queues, indexes, groups } = chargesIn(metrics);
    return {
      charges: { queues, indexes, groups },
      names: [...new Set(namesIn(JSON.stringify([metadata.replace(APP_TOTALS, ''), [...metrics.keys()]])))],
    };
  }

  type State = Awaited<ReturnType<typeof measure>>;
  async function settle(isSettled: (state: State) => boolean): Promise<State> {
    const end = performance.now() + SETTLE_MS_MAX;
    for (let state = await measure(); ; state = await measure()) {
      if (isSettled(state) || performance.now() > end) return state;
      await pause(1_000);
    }
  }

  // The keyed actors' plugin stays, with its group.
  await churn.kinds['keyed-actor']?.('first');
  const standingGroups = (await measure()).charges.groups ?? 0;
  // The first round starts the coordinators and creates the broker's own topics.
  await cycle('gone0');
  const before = await settle(({ names }) => names.length === 0);
  t.deepEqual(before.names, []);
  for (const kind of COSTLY_KINDS) await churn.kinds[kind]?.(`gone1-${kind}`);
  for (const round of [1, 2, 3]) await cycle(`gone${round}`);
  const isBack = ({ names, charges: { queues = 0, indexes, groups = 0 } }: State): boolean =>
    names.length === 0 &&
    indexes === 0 &&
    groups <= standingGroups &&
    queues <= (before.charges.queues ?? 0) + KEPT_STEPS_BYTES;
  const after = await settle(isBack);
  t.true(isBack(after), JSON.stringify({ before, after }, null, 1));
});
