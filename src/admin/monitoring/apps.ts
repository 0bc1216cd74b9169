/** The state and the size of apps, for scrapes and the portal. */

import type { Sample } from '../../model/activity/metrics.ts';
import type { AppRecord } from '../../model/budgets/app.ts';
import { reachesLimit } from '../../model/budgets/app-storage.ts';
import { measure, readApps } from '../apps/storage.ts';
import type { Broker } from '../broker.ts';

export const readFullApps = async (broker: Broker): Promise<AppRecord[]> =>
  [...(await readApps(broker)).values()].flatMap(({ record, mark }) =>
    reachesLimit(record, mark?.storedBytes) ? record : [],
  );

const REUSE_MS = 60_000;
const latest = new WeakMap<Broker, { names: string; until: number; samples: Promise<Sample[]> }>();

/** The controller measures only the apps with a limit on stored bytes. For the others, scrapes share one measurement. */
export async function readUnlimitedApps(broker: Broker): Promise<Sample[]> {
  const names = [...(await readApps(broker))].flatMap(([name, { record }]) =>
    record.storedBytesMax === null ? name : [],
  );
  const known = latest.get(broker);
  if (known?.names === names.join() && performance.now() < known.until) return known.samples;
  const samples = measure(broker, names).then((usage) =>
    usage.map(({ storedBytes }, at): Sample => ['app_stored_bytes', [names[at] as string], storedBytes]),
  );
  latest.set(broker, { names: names.join(), until: performance.now() + REUSE_MS, samples });
  return samples;
}
