/** Counts what an operation waits for, from the time that it gains when each write or round trip takes far longer than the rest. */
import { ACTOR_OPERATIONS } from './actor-operations.ts';
import { AMQP_OPERATIONS } from './amqp-operations.ts';
import { MQTT_OPERATIONS } from './mqtt-operations.ts';
import { REQUEST_OPERATIONS } from './request-operations.ts';
import { type Action, Site } from './site.ts';

export const OPERATIONS = { ...MQTT_OPERATIONS, ...AMQP_OPERATIONS, ...REQUEST_OPERATIONS, ...ACTOR_OPERATIONS };
export type OperationName = keyof typeof OPERATIONS;

const DELAY_MS = 200;
const RUNS_MAX = 3;
/** Lets the work that follows an operation end. */
const PAUSE_MS = 600;

const DELAYS = {
  writes(site: Site, ms: number) {
    site.diskMs = ms;
  },
  roundTrips({ cluster }: Site, ms: number) {
    cluster.network.delayMs = ms / 2;
  },
};

type Unit = keyof typeof DELAYS;

/** Round trips are those of the worst node for the clients. */
export async function countWaits(site: Site, name: OperationName, unit: Unit): Promise<number> {
  if (unit === 'writes') return countAtHome(site, name, unit, Number.NEGATIVE_INFINITY);
  let worst = 0;
  for (const node of site.cluster.nodes) {
    site.run.home = node;
    worst = Math.max(worst, await countAtHome(site, name, unit, worst));
  }
  return worst;
}

/** @param floor no further run is made to get below this. */
async function countAtHome(site: Site, name: OperationName, unit: Unit, floor: number): Promise<number> {
  const action = await site.finish<Action>(OPERATIONS[name](site));
  const time = async (delayMs: number): Promise<number> => {
    await site.sleep(PAUSE_MS);
    DELAYS[unit](site, delayMs);
    const startedAt = site.now;
    await site.finish(action());
    DELAYS[unit](site, 0);
    return site.now - startedAt;
  };
  await site.finish(action());
  const baseMs = await time(0);
  let count = Number.POSITIVE_INFINITY;
  // A periodic write, which the operation has not caused, can be in the way of a single run.
  for (let runs = 0; runs < RUNS_MAX && count > floor; runs++)
    count = Math.min(count, Math.round(((await time(DELAY_MS)) - baseMs) / DELAY_MS));
  return Math.max(0, count);
}

export async function countStartWaits() {
  const site = new Site({}, { diskMs: DELAY_MS });
  const first = Math.round(site.now / DELAY_MS);
  await site.finish(site.run.createTopic('orders'));
  const crashedAt = site.now;
  site.restart('process');
  return { first, afterCrash: Math.round((site.now - crashedAt) / DELAY_MS) };
}
