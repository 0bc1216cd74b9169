/** The backups in a folder or object store: manifests in `backups/`, and in `data/` the objects that they share. */
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { ConfigError, resolveSettings, thisMachine } from '../config.ts';
import { BACKUP_ID } from '../model/backup.ts';
import { openStore } from '../remote/stores/open.ts';
import { nullIfMissing, type ObjectStore, putVerified } from '../remote/stores/store.ts';
import { BackupDamaged, decodeManifest, encodeManifest, type Manifest, type ObjectRef, sha256 } from './manifest.ts';

const MANIFESTS = 'backups';
const OBJECTS = 'data';
const MANIFEST = '.json';
/** Exists from the start of a backup until its manifest is stored. It tells a torn manifest from a damaged one. */
const STARTED = '.started';

export type Listed = { readonly id: string } & (
  | { readonly state: 'complete'; readonly manifest: Manifest }
  | { readonly state: 'unfinished' }
  | { readonly state: 'damaged'; readonly problem: string }
);

export interface TargetOptions {
  /** Its `CALLBOARD_REMOTE_*` variables configure the store, as they do for a node. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly endpoint?: string | undefined;
  readonly region?: string | undefined;
  /** Closes the store. */
  readonly closed: AbortSignal;
}

/** @param location a folder, or a URL as for `remote.url`. */
export async function openTarget(location: string, options: TargetOptions): Promise<Target> {
  const { endpoint, region, closed } = options;
  const environment = Object.fromEntries(
    Object.entries(options.environment).filter(([name]) => /^(CALLBOARD_REMOTE_(?!URL$)|AWS_)/.test(name)),
  );
  const isUrl = /^[a-z][a-z0-9+.-]+:\/\//i.test(location);
  const flags = {
    ...(isUrl && { 'remote.url': location }),
    ...(endpoint !== undefined && { 'remote.endpoint': endpoint }),
    ...(region !== undefined && { 'remote.region': region }),
  };
  const problem = (where: string, message: string): ConfigError => new ConfigError([{ where, key: '', message }]);
  if (location === '') throw problem('the target', 'must be a folder or a URL, but is empty');
  if ((endpoint ?? region) !== undefined && !location.startsWith('s3://'))
    throw problem('--endpoint and --region', 'apply only to an s3:// target');
  let settings: ReturnType<typeof resolveSettings>['settings'];
  try {
    ({ settings } = resolveSettings({ environment, flags, machine: thisMachine() }));
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const renamed = (where: string): string => where.replace('--remote-url', 'the target').replace('--remote-', '--');
    throw new ConfigError(error.problems.map(({ where, message }) => ({ where: renamed(where), key: '', message })));
  }
  const url = isUrl ? location : pathToFileURL(resolve(location)).href;
  return new Target(await openStore({ ...settings, 'remote.url': url }, closed, 'owner'));
}

export class Target {
  /** The size of the objects that were uploaded. */
  writtenBytes = 0;
  readonly #store: ObjectStore;
  #stored: Promise<ReadonlySet<string>> | undefined;
  /** Whether each object that was looked at is intact, by hash. */
  readonly #intact = new Map<string, Promise<boolean>>();

  constructor(store: ObjectStore) {
    this.#store = store;
  }

  /** Oldest first. */
  async ids(): Promise<string[]> {
    const names = await this.#store.list(MANIFESTS);
    const ids = names.flatMap((name) => /^(.+)\.(json|started)$/.exec(name)?.[1] ?? []);
    return [...new Set(ids)].filter((id) => BACKUP_ID.test(id)).sort();
  }

  async describe(id: string): Promise<Listed> {
    // In this order, a backup that finishes meanwhile does not look damaged.
    const isStarted = (await this.#store.get(`${MANIFESTS}/${id}${STARTED}`).catch(nullIfMissing)) !== null;
    const bytes = await this.#store.get(`${MANIFESTS}/${id}${MANIFEST}`).catch(nullIfMissing);
    try {
      if (bytes === null) return { id, state: 'unfinished' };
      return { id, state: 'complete', manifest: decodeManifest(bytes, id) };
    } catch (error) {
      if (!(error instanceof BackupDamaged)) throw error;
      return isStarted ? { id, state: 'unfinished' } : { id, state: 'damaged', problem: error.message };
    }
  }

  /** The newest backup that matches. */
  async newest(matches: (backup: Listed) => boolean): Promise<Listed | undefined> {
    for (const id of (await this.ids()).reverse()) {
      const backup = await this.describe(id);
      if (matches(backup)) return backup;
    }
    return undefined;
  }

  start(id: string): Promise<void> {
    return this.#store.put(`${MANIFESTS}/${id}${STARTED}`, Buffer.from(`${id}\n`));
  }

  async finish(manifest: Manifest): Promise<void> {
    await putVerified(this.#store, `${MANIFESTS}/${manifest.id}${MANIFEST}`, encodeManifest(manifest));
    await this.#store.delete(`${MANIFESTS}/${manifest.id}${STARTED}`);
  }

  /** @throws BackupDamaged */
  async read({ hash, bytes: length }: ObjectRef): Promise<Buffer> {
    const key = `${OBJECTS}/${hash}`;
    const bytes = await this.#store.get(key).catch(nullIfMissing);
    if (bytes === null) throw new BackupDamaged(`${key} is missing`);
    if (bytes.length !== length) throw new BackupDamaged(`${key} has ${bytes.length} bytes instead of ${length}`);
    if (sha256(bytes) !== hash) throw new BackupDamaged(`${key} does not match its checksum`);
    return bytes;
  }

  /** Whether the object was there at the first such question. */
  async has({ hash }: ObjectRef): Promise<boolean> {
    this.#stored ??= this.#store.list(OBJECTS).then((names) => new Set(names));
    return (await this.#stored).has(hash);
  }

  /** Reads each object at most once. */
  isIntact(object: ObjectRef): Promise<boolean> {
    const check = async (): Promise<boolean> => {
      try {
        return (await this.has(object)) && (await this.read(object)) !== null;
      } catch (error) {
        if (error instanceof BackupDamaged) return false;
        throw error;
      }
    };
    const intact = this.#intact.get(object.hash) ?? check();
    this.#intact.set(object.hash, intact);
    return intact;
  }

  /** Never overwrites an intact object, because other backups may need it and a write is not atomic. */
  async write(bytes: Uint8Array): Promise<ObjectRef> {
    const object = { hash: sha256(bytes), bytes: bytes.length };
    const written = this.isIntact(object).then(async (isIntact) => {
      if (isIntact) return true;
      await putVerified(this.#store, `${OBJECTS}/${object.hash}`, bytes);
      this.writtenBytes += bytes.length;
      return true;
    });
    this.#intact.set(object.hash, written);
    await written;
    return object;
  }
}
