/** The backups in a folder or object store: manifests in `backups/`, and in `data/` the objects that they share. */
import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { BACKUP_ID } from '../model/operations/backup.ts';
import { openStore } from '../object-stores/open.ts';
import {
  type Lifetime,
  nullIfMissing,
  type ObjectStore,
  putVerified,
  type StoreEntry,
  StoreError,
} from '../object-stores/store.ts';
import { ConfigError, resolveSettings, thisMachine } from '../settings/config.ts';
import { type Cipher, cipherOf, PLAIN } from './cipher.ts';
import { BackupDamaged, decodeManifest, encodeManifest, type Manifest, nameOf, type ObjectRef } from './manifest.ts';

const MANIFESTS = 'backups';
const OBJECTS = 'data';
const MANIFEST = '.json';
/** Exists from the start of a backup until its manifest is stored. It tells a torn manifest from a damaged one. */
const STARTED = '.started';
/** Cancels that marker in a target that refuses to delete it. */
const FINISHED = '.finished';
/** A list of the objects that a prune may delete, named by the time at which it began. */
const CONDEMNED = '.pruning';
/** Other files are not the target's, and are never deleted. */
const OBJECT_NAME = /^[0-9a-f]{64}(\.\d+)?$/;

/** Whether a listing shows the object whole, and outside of the archive storage classes. */
export function isListed(stored: ReadonlyMap<string, StoreEntry>, object: ObjectRef): boolean {
  const entry = stored.get(nameOf(object));
  return entry?.bytes === object.bytes && entry.archived !== 'yes';
}

export type Listed = { readonly id: string } & (
  | { readonly state: 'complete'; readonly manifest: Manifest }
  | { readonly state: 'unfinished' }
  /** An archived manifest is intact, but cannot be read until it is restored in the store. */
  | { readonly state: 'damaged' | 'archived'; readonly problem: string }
);

export interface TargetOptions {
  /** Its `CALLBOARD_REMOTE_*` variables configure the store, as they do for a node. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly endpoint?: string | undefined;
  readonly region?: string | undefined;
  /** The secret with which the backups are encrypted. */
  readonly key?: string | undefined;
  /** How long a request is retried. */
  readonly retryMs?: number;
  /** Closes the store. */
  readonly closed: AbortSignal;
}

/** @param location a folder, or a URL as for `remote.url`. */
export async function openTarget(location: string, options: TargetOptions): Promise<Target> {
  const { endpoint, region, closed, key, retryMs } = options;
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
  const store = await openStore({ ...settings, 'remote.url': url }, closed, 'owner', retryMs);
  return new Target(explaining(store, location), key === undefined ? PLAIN : cipherOf(key));
}

/** A store's own errors name neither the operation nor the object. */
function explaining(store: ObjectStore, location: string): ObjectStore {
  const explain =
    (verb: string, key: string) =>
    (error: unknown): never => {
      if (!(error instanceof StoreError)) throw error;
      throw new StoreError(error.kind, `cannot ${verb} ${key} in ${location}: ${error.message}`);
    };
  const inspect = store.inspect?.bind(store);
  return {
    put: (key, bytes) => store.put(key, bytes).catch(explain('write', key)),
    get: (key, ...more) => store.get(key, ...more).catch(explain('read', key)),
    list: (folder) => store.list(folder).catch(explain('list', folder)),
    entries: (folder) => store.entries(folder).catch(explain('list', folder)),
    delete: (key) => store.delete(key).catch(explain('delete', key)),
    deleteTemporaries: async (folder, isAbandoned) =>
      store.deleteTemporaries?.(folder, isAbandoned).catch(explain('clean up', folder)),
    ...(inspect && { inspect: (key, isEmpty) => inspect(key, isEmpty).catch(explain('read', key)) }),
  };
}

const keyOf = (id: string, suffix: string): string => `${MANIFESTS}/${id}${suffix}`;

const ARCHIVED = 'is in an archive storage class, and must first be restored in the store';
const isArchived = (error: unknown): boolean => error instanceof StoreError && error.kind === 'archived';

/** For `catch`. */
const unreadable =
  (key: string) =>
  (error: unknown): never => {
    if (isArchived(error)) throw new BackupDamaged(`${key} ${ARCHIVED}`);
    throw nullIfMissing(error) ?? new BackupDamaged(`${key} is missing`);
  };

export class Target {
  /** The size of the objects that were uploaded. */
  writtenBytes = 0;
  readonly cipher: Cipher;
  readonly #store: ObjectStore;

  constructor(store: ObjectStore, cipher = PLAIN) {
    this.#store = store;
    this.cipher = cipher;
  }

  // ---- backups

  /** Oldest first. */
  async ids(): Promise<string[]> {
    const names = await this.#store.list(MANIFESTS);
    const ids = names.flatMap((name) => /^(.+)\.(json|started)$/.exec(name)?.[1] ?? []);
    return [...new Set(ids)].filter((id) => BACKUP_ID.test(id)).sort();
  }

  async describe(id: string): Promise<Listed> {
    // In this order, a backup that finishes meanwhile does not look damaged.
    const isStarted = (await this.#has(id, STARTED)) && !(await this.#has(id, FINISHED));
    try {
      const bytes = await this.#store.get(keyOf(id, MANIFEST)).catch(nullIfMissing);
      if (bytes === null) return { id, state: 'unfinished' };
      return { id, state: 'complete', manifest: decodeManifest(bytes, id, this.cipher) };
    } catch (error) {
      if (isArchived(error)) return { id, state: 'archived', problem: `${keyOf(id, MANIFEST)} ${ARCHIVED}` };
      if (!(error instanceof BackupDamaged)) throw error;
      return isStarted ? { id, state: 'unfinished' } : { id, state: 'damaged', problem: error.message };
    }
  }

  async #has(id: string, marker: string): Promise<boolean> {
    const found = await this.#store.get(keyOf(id, marker)).catch((error) => isArchived(error) || nullIfMissing(error));
    return found !== null;
  }

  /** The newest backup that matches. */
  async newest(matches: (backup: Listed) => boolean): Promise<Listed | undefined> {
    for (const id of (await this.ids()).reverse()) {
      const backup = await this.describe(id);
      if (matches(backup)) return backup;
    }
    return undefined;
  }

  /** By the store's clock. */
  async timeOf(id: string, event: 'start' | 'finish'): Promise<number> {
    const file = id + (event === 'start' ? STARTED : MANIFEST);
    return (await this.#store.entries(MANIFESTS)).find(({ name }) => name === file)?.modifiedAt ?? 0;
  }

  start(id: string): Promise<void> {
    return this.#store.put(keyOf(id, STARTED), Buffer.from(`${id}\n`));
  }

  /** If the marker outlasts the writing of the manifest, no prune has taken the backup for abandoned. */
  async finish(manifest: Manifest): Promise<void> {
    const { id } = manifest;
    if (await this.#has(id, STARTED))
      await putVerified(this.#store, keyOf(id, MANIFEST), encodeManifest(manifest, this.cipher));
    if (!(await this.#has(id, STARTED))) {
      await Promise.allSettled([this.remove(id)]);
      throw new Error(`"backup prune" has removed backup ${id} while it ran; repeat the backup`);
    }
    // The backup is complete, whatever becomes of its marker.
    await Promise.allSettled([
      this.#store.delete(keyOf(id, STARTED)).catch(() => this.#store.put(keyOf(id, FINISHED), Buffer.from(`${id}\n`))),
    ]);
  }

  /** Removes an unfinished backup, which fails if it is still running. Returns false if it has finished meanwhile. */
  async abandon(id: string): Promise<boolean> {
    await this.#store.delete(keyOf(id, STARTED));
    if ((await this.describe(id)).state === 'complete') return false;
    await this.remove(id);
    return true;
  }

  async remove(id: string): Promise<void> {
    for (const suffix of [STARTED, FINISHED, MANIFEST]) await this.#store.delete(keyOf(id, suffix));
  }

  // ---- objects

  /** By name, with the sizes of their contents. */
  async objects(): Promise<Map<string, StoreEntry>> {
    const entries = (await this.#store.entries(OBJECTS)).filter(({ name }) => OBJECT_NAME.test(name));
    return new Map(entries.map((entry) => [entry.name, { ...entry, bytes: entry.bytes - this.cipher.addedBytes }]));
  }

  /** @throws BackupDamaged */
  async read(object: ObjectRef): Promise<Buffer> {
    const [key, length] = [`${OBJECTS}/${nameOf(object)}`, object.bytes + this.cipher.addedBytes];
    const stored = await this.#store.get(key).catch(unreadable(key));
    if (stored.length !== length) throw new BackupDamaged(`${key} has ${stored.length} bytes instead of ${length}`);
    const content = this.cipher.open(stored, object.hash);
    if (content === null) throw new BackupDamaged(`${key} does not match its checksum`);
    return content;
  }

  get canInspect(): boolean {
    return this.#store.inspect !== undefined;
  }

  /** Checks that an object can be read, if {@link canInspect}. @throws BackupDamaged */
  async inspect(name: string, bytes: number): Promise<Lifetime | undefined> {
    const key = `${OBJECTS}/${name}`;
    return this.#store.inspect?.(key, bytes + this.cipher.addedBytes === 0).catch(unreadable(key));
  }

  /** The end of the Object Lock that the store has given to the marker of a running backup, or NaN. */
  async lockOf(id: string): Promise<number> {
    return Number((await this.#store.inspect?.(keyOf(id, STARTED), false).catch(nullIfMissing))?.lockedUntil);
  }

  async write(object: ObjectRef, content: Uint8Array): Promise<void> {
    await putVerified(this.#store, `${OBJECTS}/${nameOf(object)}`, this.cipher.seal(content, object.hash));
    this.writtenBytes += content.length;
  }

  deleteObject(name: string): Promise<void> {
    return this.#store.delete(`${OBJECTS}/${name}`);
  }

  /** Deletes what interrupted uploads have left. A backup that has started meanwhile repeats its current uploads. */
  async deleteTemporaries(): Promise<void> {
    const suffixes = [MANIFEST, STARTED, FINISHED, CONDEMNED];
    await this.#store.deleteTemporaries?.(OBJECTS, (name) => OBJECT_NAME.test(name));
    await this.#store.deleteTemporaries?.(MANIFESTS, (name) => suffixes.some((suffix) => name.endsWith(suffix)));
  }

  // ---- lists of condemned objects

  /** Keeps backups that start from now on from using these names. Returns the function that ends that. */
  async condemn(names: readonly string[], now: number): Promise<() => Promise<void>> {
    const key = keyOf(`${now}-${randomBytes(6).toString('hex')}`, CONDEMNED);
    await putVerified(this.#store, key, Buffer.from(names.join('\n')));
    return () => this.#store.delete(key);
  }

  /** A torn list does no harm, because its prune has not looked for running backups yet. */
  async condemned(): Promise<Set<string>> {
    const read = (name: string) => this.#store.get(`${MANIFESTS}/${name}`).catch(nullIfMissing);
    const lists = await Promise.all((await this.#lists()).map(read));
    return new Set(lists.flatMap((list) => list?.toString().split('\n') ?? []));
  }

  async removeListsBefore(time: number): Promise<void> {
    for (const name of await this.#lists())
      if (Number.parseInt(name, 10) < time) await this.#store.delete(`${MANIFESTS}/${name}`);
  }

  async #lists(): Promise<string[]> {
    return (await this.#store.list(MANIFESTS)).filter((name) => name.endsWith(CONDEMNED));
  }
}
