/** Reads the apps' documents, and marks the apps that have reached their limit on stored bytes. */

import { CallboardError } from '../../client/errors.ts';
import { AUTH_NAMESPACE } from '../../model/access/access.ts';
import { APP_DOCUMENTS, type AppRecord, appKey, appNameOf } from '../../model/budgets/app.ts';
import {
  type AppUsage,
  fullKey,
  reachesLimit,
  reachesTwiceLimit,
  type StoredBytes,
} from '../../model/budgets/app-storage.ts';
import { ownerKey, pluginOfName } from '../../model/components/actor-owners.ts';
import type { DocumentWrite, MetadataDocument } from '../../model/metadata/documents.ts';
import type { Broker } from '../broker.ts';

export interface StoredApp {
  readonly record: AppRecord;
  readonly version: number;
  readonly mark: StoredBytes | undefined;
}

type Purpose = 'api' | 'limits' | 'totals';

interface MeasuredApp {
  readonly app: StoredApp;
  readonly usage: AppUsage;
}

export const readApps = async (broker: Broker): Promise<Map<string, StoredApp>> =>
  appsIn(await broker.readDocuments(APP_DOCUMENTS));

/** Returns a function that gives the app of a topic, group or queue. It knows the names of the apps' keyed actors too. */
export async function readOwners(broker: Broker): Promise<(name: string) => string> {
  const documents = (await broker.readDocuments(AUTH_NAMESPACE)).filter(({ key }) => key.startsWith(ownerKey('')));
  const owners = new Map<string, string>(documents.map(({ key, json }) => [key, JSON.parse(json)]));
  return (name) => owners.get(ownerKey(pluginOfName(name) ?? '')) ?? appNameOf(name);
}

/** In the order of their names. */
export function appsIn(documents: readonly MetadataDocument[]): Map<string, StoredApp> {
  const values = new Map(documents.map(({ key, json }) => [key, JSON.parse(json)]));
  const apps = documents
    .filter(({ key }) => key.startsWith(appKey('')))
    .map(({ key, version }): [string, StoredApp] => {
      const record: AppRecord = values.get(key);
      return [record.name, { record, version, mark: values.get(fullKey(record.name)) }];
    });
  return new Map(apps.sort(([one], [other]) => (one < other ? -1 : 1)));
}

/** Each purpose has a monitor of its own, so that no number of the API's requests can delay the limits. */
export async function measure(broker: Broker, names: readonly string[], purpose: Purpose = 'api'): Promise<AppUsage[]> {
  if (names.length === 0) return [];
  const query = { kind: purpose === 'totals' ? 'appTotals' : 'appUsage', names, reclaims: purpose === 'limits' };
  return (await broker.ask<{ result: AppUsage[] }>(`monitor/0.app-${purpose}`, { type: 'monitor', query })).result;
}

/** A measurement that lacks a partition can start the refusals, but not end them. */
export function markWrites({ record, version, mark }: StoredApp, usage: AppUsage): DocumentWrite[] {
  const bytesOf = (key: keyof StoredBytes): number => Math.max(usage[key], usage.complete ? 0 : (mark?.[key] ?? 0));
  const next = { storedBytes: bytesOf('storedBytes'), outcomeBytes: bytesOf('outcomeBytes') };
  const keeps = (reaches: typeof reachesLimit, key: keyof StoredBytes): boolean =>
    reaches(record, mark?.[key]) === reaches(record, next[key]);
  if (
    keeps(reachesLimit, 'storedBytes') &&
    keeps(reachesLimit, 'outcomeBytes') &&
    keeps(reachesTwiceLimit, 'storedBytes')
  )
    return [];
  return [
    // Fails if the app was changed or deleted during the measurement.
    { key: appKey(record.name), json: JSON.stringify(record), ifVersion: version },
    { key: fullKey(record.name), json: reachesLimit(record, next.storedBytes) ? JSON.stringify(next) : null },
  ];
}

/** Returns false, and writes nothing, if one of the apps was changed during the measurement. */
async function writeMarks(broker: Broker, measured: readonly MeasuredApp[]): Promise<boolean> {
  try {
    await broker.writeDocuments(
      APP_DOCUMENTS,
      measured.flatMap(({ app, usage }) => markWrites(app, usage)),
    );
  } catch (error) {
    if (error instanceof CallboardError && error.code === 'VERSION_CONFLICT') return false;
    throw error;
  }
  for (const { app, usage } of measured) {
    const { name, storedBytesMax } = app.record;
    if (reachesLimit(app.record, usage.storedBytes))
      broker.host.logger.warn({ app: name, storedBytesMax }, 'an app has reached its limit; refusing new messages');
  }
  return true;
}

/** Runs on the controller. Returns the number of partitions that it has measured. */
export async function enforceStorageLimits(broker: Broker): Promise<number> {
  const apps = [...(await readApps(broker)).values()].filter(({ record }) => record.storedBytesMax !== null);
  const usage = await measure(
    broker,
    apps.map(({ record }) => record.name),
    'limits',
  );
  const changed = apps
    .map((app, index): MeasuredApp => ({ app, usage: usage[index] as AppUsage }))
    .filter(({ app, usage }) => markWrites(app, usage).length > 0);
  // All marks are one change, because the apps go on storing during each commit.
  if (changed.length > 0 && !(await writeMarks(broker, changed)))
    // An app that was changed in the meantime waits for the next measurement, and must not hold up the others.
    for (const one of changed) await writeMarks(broker, [one]);
  return usage.reduce((sum, { partitions }) => sum + partitions, 0);
}
