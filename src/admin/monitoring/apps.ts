/** The state and the size of apps, for the portal and their totals. */

import { brokerNow, brokerTime } from '../../../runtime/platform/broker-now.ts';
import { appIdOf, DAY_MS, dayOf, KEPT_MS, TOTALS_DOCUMENTS, TotalsDocuments } from '../../model/activity/app-totals.ts';
import type { AppRecord } from '../../model/budgets/app.ts';
import { reachesLimit } from '../../model/budgets/app-storage.ts';
import { measure, readApps } from '../apps/storage.ts';
import type { Broker } from '../broker.ts';

export const readFullApps = async (broker: Broker): Promise<AppRecord[]> =>
  [...(await readApps(broker)).values()].flatMap(({ record, mark }) =>
    reachesLimit(record, mark?.storedBytes) ? record : [],
  );

export const readTotals = async (broker: Broker): Promise<TotalsDocuments> =>
  new TotalsDocuments(await broker.readDocuments(TOTALS_DOCUMENTS));

/** Runs on the controller. Returns the pause before the next call, which grows with the partitions from 5 to 60 seconds. */
export async function recordStoredBytes(broker: Broker): Promise<number> {
  const apps = [...(await readApps(broker)).values()].map(({ record }) => record);
  const names = apps.map(({ name }) => name);
  const usage = await measure(broker, names, 'totals');
  const totals = await readTotals(broker);
  const before = totals.storedOn(dayOf(brokerNow() + DAY_MS));
  // An incomplete measurement is a lower bound.
  const measured = usage.map(({ storedBytes, complete }, at) => {
    const id = appIdOf(apps[at] as AppRecord);
    return [id, Math.max(storedBytes, complete ? 0 : (before[id] ?? 0))];
  });
  // Deletions go alone, so that a full store cannot refuse them.
  const expired = totals.expiryWrites(brokerTime().expiryTime(KEPT_MS));
  for (const writes of [expired, totals.storedWrites(brokerNow(), Object.fromEntries(measured))])
    if (writes.length > 0) await broker.writeDocuments(TOTALS_DOCUMENTS, writes);
  return Math.min(60_000, 5_000 + 20 * usage.reduce((sum, { partitions }) => sum + partitions, 0));
}
