/** Reads every byte of a backup, and finds out what a cluster needs to restore it. */

import { crc32c } from '../client/checksum.ts';
import { secretsOf } from '../core/access/policy.ts';
import type { PortableRecord } from '../core/catalog/restore-checks.ts';
import { FORMAT_11, FORMATS_DOCUMENTS } from '../model/features.ts';
import { Documents } from '../model/metadata/documents.ts';
import { type Mirror, mirrorsOf } from '../model/mirror/documents.ts';
import { isStateLog } from '../model/operations/backup.ts';
import type { Topic } from '../model/topics/topic.ts';
import { batchesIn } from '../records/batch.ts';
import { checkRange } from '../records/batch-range.ts';
import type { RestoreNeeds } from '../requests/calls/backups.ts';
import {
  type BackedUpLog,
  BackupDamaged,
  type Manifest,
  objectsOf,
  type Piece,
  parseJson,
  sizeOf,
} from './manifest.ts';
import { inParallel, type Run } from './run.ts';
import { StateRecords } from './state-logs.ts';
import type { Target } from './target.ts';

export const topicsOf = (metadata: readonly PortableRecord[]): Topic[] =>
  metadata.flatMap((record) => (record.type === 'topic' ? record.topic : []));

/** @throws BackupDamaged */
export async function readMetadata(target: Target, manifest: Manifest): Promise<PortableRecord[]> {
  const metadata = parseJson(await target.read(manifest.metadata), 'its metadata');
  if (!Array.isArray(metadata)) throw new BackupDamaged('its metadata is malformed');
  return metadata;
}

/** @throws BackupDamaged */
export async function readState(target: Target, log: BackedUpLog): Promise<unknown[]> {
  const state = new StateRecords(log);
  for (const piece of log.pieces) state.add(await target.read(piece));
  return state.finish();
}

export function documentsIn(metadata: readonly PortableRecord[]): Documents {
  const documents = new Documents();
  for (const record of metadata) if (record.type === 'documents') documents.apply(record);
  return documents;
}

export const mirrorsIn = (metadata: readonly PortableRecord[]): Mirror[] => mirrorsOf(documentsIn(metadata));

/** The keys that encrypt the signing keys of accounts. */
export function keyIdsOf(metadata: readonly PortableRecord[]): string[] {
  const accounts = metadata
    .flatMap((record) => (record.type === 'documents' && record.namespace === 'auth' ? record.written : []))
    .filter(({ key }) => key.startsWith('user/'));
  const secrets = accounts.flatMap(({ json }) => secretsOf(JSON.parse(json)));
  return [...new Set(secrets.flatMap(({ signingKey }) => (typeof signingKey === 'object' ? signingKey.keyId : [])))];
}

/**
 * @param checked the size of the largest batch of each piece that has passed, which several backups can share.
 * @throws BackupDamaged
 */
export async function verifyBackup(
  target: Target,
  manifest: Manifest,
  { progress, signal }: Pick<Run, 'progress' | 'signal'>,
  checked = new Map<string, number>(),
): Promise<RestoreNeeds> {
  progress.begin(`verifying ${manifest.id}`, sizeOf(objectsOf(manifest)));
  const metadata = await readMetadata(target, manifest);
  progress.done += manifest.metadata.bytes;
  const check = async (piece: Piece): Promise<number> => {
    const bytes = await target.read(piece);
    const problem = checkRange({ ...piece, bytes }, crc32c);
    if (problem !== null) throw new BackupDamaged(`data/${piece.hash}: ${problem.message}`);
    let largest = 0;
    for (const { length } of batchesIn(bytes)) largest = Math.max(largest, length);
    return largest;
  };
  let batchBytes = 0;
  const pieces = manifest.logs.flatMap((log) => log.pieces);
  await inParallel(pieces, signal, async (piece) => {
    const key = JSON.stringify(piece);
    const largest = checked.get(key) ?? (await check(piece));
    checked.set(key, largest);
    batchBytes = Math.max(batchBytes, largest);
    progress.done += piece.bytes;
  });
  const stateLogs = manifest.logs.filter(({ log }) => isStateLog(log));
  await inParallel(stateLogs, signal, async (log) => void (await readState(target, log)));
  const format = documentsIn(metadata).get(FORMATS_DOCUMENTS, FORMAT_11.inUse) && { format: 11 };
  return { featureLevel: manifest.featureLevel, ...format, batchBytes, keyIds: keyIdsOf(metadata) };
}
