/** The manifest of a backup: a line of JSON that lists its objects, and a line with its SHA-256. See docs/contributing/backups.md. */

import type { LogId } from '../requests/calls/backups.ts';
import { anyString, list, natural, optional, type Shape, struct, ValidationContext } from '../requests/shapes/shape.ts';
import { type Cipher, PLAIN, sha256 } from './cipher.ts';

/** Format 2 adds encryption and copies of objects. A backup without them is written in format 1. */
export const BACKUP_FORMAT = 2;

/** An object is named by the hash of its content. */
export interface ObjectRef {
  readonly hash: string;
  readonly bytes: number;
  /** Part of its name, if a prune was about to delete the object with this hash. */
  readonly copy?: number;
}

export const nameOf = ({ hash, copy }: ObjectRef): string => (copy === undefined ? hash : `${hash}.${copy}`);

/** An object with the batches of the offsets from `start` up to `end`. */
export interface Piece extends ObjectRef {
  readonly start: number;
  readonly end: number;
}

export interface BackedUpLog extends LogId {
  readonly begin: number;
  readonly end: number;
  /** Consecutive, from at or before `begin` up to `end`. */
  readonly pieces: readonly Piece[];
  /** The last batch. If the log still has it, the next backup continues from here. */
  readonly last?: { readonly offset: number; readonly hash: string };
  /** The version of the log's topic; 0 for an internal log. */
  readonly version: number;
}

export interface Manifest {
  readonly format: number;
  readonly id: string;
  /** The time of the cut, in Unix ms. */
  readonly createdAt: number;
  /** The id of the source cluster. */
  readonly cluster: string;
  /** The backup from which the cluster was restored. */
  readonly restoredFrom?: string;
  readonly featureLevel: number;
  /** The number of topics. */
  readonly topics: number;
  /** The names of the topics that `--exclude` left out. */
  readonly excluded?: readonly string[];
  /** The catalog records, as a JSON array. */
  readonly metadata: ObjectRef;
  /** One for each log that has had records. An internal partition has the `topic` 0. */
  readonly logs: readonly BackedUpLog[];
}

/** The backup cannot be restored as it is. */
export class BackupDamaged extends Error {
  override readonly name = 'BackupDamaged';
}

/** The key is missing, or is not that of the backup. */
export class WrongKey extends Error {
  override readonly name = 'WrongKey';
}

const hash: Shape<string> = {
  read: (value, context) =>
    typeof value === 'string' && /^[0-9a-f]{64}$/.test(value) ? value : context.refuse('not a SHA-256'),
};
const object = { hash, bytes: natural(), copy: optional(natural()) };
const UNLIMITED = Number.POSITIVE_INFINITY;

const shape = struct<Manifest>({
  format: natural(),
  id: anyString,
  createdAt: natural(),
  cluster: anyString,
  featureLevel: natural(),
  restoredFrom: optional(anyString),
  topics: natural(),
  excluded: optional(list(anyString, UNLIMITED)),
  metadata: struct<ObjectRef>(object),
  logs: list(
    struct<BackedUpLog>({
      topic: natural(),
      log: natural(),
      begin: natural(),
      end: natural(),
      pieces: list(struct<Piece>({ ...object, start: natural(), end: natural() }), UNLIMITED),
      last: optional(struct({ offset: natural(), hash })),
      version: natural(),
    }),
    UNLIMITED,
  ),
});

export function encodeManifest(manifest: Manifest, cipher = PLAIN): Uint8Array {
  const line = JSON.stringify(cipher.keyId === null ? manifest : sealed(manifest, cipher));
  return Buffer.from(`${line}\n${sha256(line)}\n`);
}

function sealed(manifest: Manifest, cipher: Cipher): object {
  const content = Buffer.from(JSON.stringify(manifest));
  const name = cipher.hash(content);
  const encrypted = Buffer.from(cipher.seal(content, name)).toString('base64');
  return { format: BACKUP_FORMAT, keyId: cipher.keyId, hash: name, encrypted };
}

/** With a key, a plain manifest is refused too, because anyone could have written it. */
function unsealed(value: unknown, id: string, cipher: Cipher): unknown {
  const { keyId = null, hash: name, encrypted } = Object(value);
  if (keyId !== cipher.keyId) {
    const state = keyId === null ? 'is not encrypted' : `is encrypted with the key ${keyId}`;
    throw new WrongKey(`backup ${id} ${state}, but ${cipher.keyId ? `the key ${cipher.keyId}` : 'no key'} was given`);
  }
  if (keyId === null) return value;
  const content = cipher.open(Buffer.from(String(encrypted), 'base64'), String(name));
  if (content === null) throw new BackupDamaged('its manifest was altered');
  return parseJson(content, 'its manifest');
}

function isContiguous({ begin, end, pieces }: BackedUpLog): boolean {
  if (pieces.length === 0) return begin === end;
  const follow = pieces.every((piece, at) => piece.start < piece.end && piece.end === (pieces[at + 1]?.start ?? end));
  return follow && (pieces[0] as Piece).start <= begin && begin <= end;
}

/** @throws BackupDamaged, WrongKey, or an Error if the format is newer. */
export function decodeManifest(bytes: Buffer, id: string, cipher = PLAIN): Manifest {
  const line = bytes.subarray(0, Math.max(0, bytes.indexOf('\n')));
  if (bytes.toString('latin1', line.length) !== `\n${sha256(line)}\n`)
    throw new BackupDamaged('its manifest does not match its checksum');
  const value = parseJson(line, 'its manifest');
  const { format } = Object(value);
  if (format > BACKUP_FORMAT)
    throw new Error(`backup ${id} has format ${format}, and this release reads format ${BACKUP_FORMAT}; upgrade it`);
  const context = new ValidationContext(false);
  const manifest = shape.read(unsealed(value, id, cipher), context);
  if (manifest === undefined) throw new BackupDamaged(`its manifest is malformed: ${context.fault().message}`);
  if (manifest.id !== id) throw new BackupDamaged('its manifest belongs to another backup');
  const broken = manifest.logs.find((log) => !isContiguous(log));
  if (broken !== undefined) throw new BackupDamaged(`its manifest lacks a part of log ${broken.log}`);
  return manifest;
}

/** @throws BackupDamaged */
export function parseJson(bytes: Buffer, what: string): unknown {
  try {
    return JSON.parse(bytes.toString());
  } catch {
    throw new BackupDamaged(`${what} is not JSON`);
  }
}

export const objectsOf = ({ metadata, logs }: Pick<Manifest, 'metadata' | 'logs'>): ObjectRef[] => [
  metadata,
  ...logs.flatMap(({ pieces }) => pieces),
];

export const sizeOf = (objects: readonly Pick<ObjectRef, 'bytes'>[]): number =>
  objects.reduce((sum, { bytes }) => sum + bytes, 0);
