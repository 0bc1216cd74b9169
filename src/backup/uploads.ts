/**
 * Decides which objects of a target a new backup can share, and uploads the others.
 *
 * An object that the store fails to return is not overwritten, because earlier backups need it, and it may be intact on a
 * server that is down. It is read again until `--timeout` ends. If the previous backup's manifest can then be read, the
 * store itself works, and the content is uploaded as `HASH.N`.
 */
import { type StoreEntry, StoreError } from '../object-stores/store.ts';
import { BackupDamaged, type Manifest, nameOf, type ObjectRef, objectsOf } from './manifest.ts';
import { isListed, type Target } from './target.ts';

/** For `catch`. */
function undefinedIfDamaged(error: unknown): undefined {
  if (!(error instanceof BackupDamaged)) throw error;
}

export class Uploads {
  readonly notes: string[] = [];
  readonly #target: Target;
  #stored: ReadonlyMap<string, StoreEntry> = new Map();
  #condemned: ReadonlySet<string> = new Set();
  /** By name, the objects that were found intact or are being written. */
  readonly #intact = new Set<string>();
  /** The objects whose contents the store vouches for, so that reading one byte is enough. */
  readonly #vouchedFor = new Set<string>();
  /** The objects that the store has failed to return. They may be intact, for example on a data node that is down. */
  readonly #unreadable = new Set<string>();
  /** A backup whose manifest or marker is known to be readable. */
  #readableId = '';
  /** Objects from before this time are uploaded again, before they expire or lose their lock. By the store's clock. */
  #sharedFrom = Number.NEGATIVE_INFINITY;
  readonly #written = new Map<string, Promise<boolean>>();

  constructor(target: Target) {
    this.#target = target;
  }

  /**
   * Returns the objects of the previous backup that need a {@link check}. A listing does not show a flipped bit or a
   * lost block, so by default that is all of them. HDFS's GETFILECHECKSUM is no shortcut: a data node computes it from
   * the checksums that it stored with the block, without reading the block.
   * @param recheck true to trust nothing, and false to trust the listing for the objects that are unmodified.
   */
  async toCheck(previous: Manifest, recheck: boolean | undefined): Promise<ObjectRef[]> {
    this.#readableId = previous.id;
    const [stored, finishedAt] = [await this.#target.objects(), await this.#target.timeOf(previous.id, 'finish')];
    for (const name of recheck ? [] : objectsOf(previous).map(nameOf)) {
      const entry = stored.get(name);
      // A store that reports no times gives NaN.
      if (entry === undefined || entry.modifiedAt > finishedAt) continue;
      if (recheck === false && entry.archived !== 'maybe') this.#intact.add(name);
      else if (this.#target.canInspect) this.#vouchedFor.add(name);
    }
    return objectsOf(previous).filter((object) => stored.has(nameOf(object)) && !this.#intact.has(nameOf(object)));
  }

  async check(object: ObjectRef): Promise<void> {
    const name = nameOf(object);
    try {
      await (this.#vouchedFor.has(name) ? this.#target.inspect(name, object.bytes) : this.#target.read(object));
      this.#intact.add(name);
    } catch (error) {
      if (!(error instanceof StoreError)) return undefinedIfDamaged(error);
      // This throws if the whole store is failing, which must not count as the loss of each object.
      await this.#target.describe(this.#readableId);
      this.#unreadable.add(name);
    }
  }

  /** Announces the backup. In this order, no prune deletes an object that is then stored and not condemned. */
  async start(id: string): Promise<void> {
    await this.#target.start(id);
    this.#readableId = id;
    this.#condemned = await this.#target.condemned();
    this.#stored = await this.#target.objects();
    await this.#heedLifetimes(id);
  }

  /**
   * Expiry and Object Lock count from an object's upload, however many later backups need it. So an object is shared
   * only during the first half of that period.
   */
  async #heedLifetimes(id: string): Promise<void> {
    let oldest: StoreEntry | undefined;
    for (const entry of this.#stored.values())
      if (
        this.#intact.has(entry.name) &&
        entry.archived !== 'yes' &&
        entry.modifiedAt < (oldest?.modifiedAt ?? Infinity)
      )
        oldest = entry;
    if (oldest === undefined) return;
    const lifetime = await this.#target.inspect(oldest.name, oldest.bytes).catch(undefinedIfDamaged);
    const [expiryMs, lockedUntil] = [Number(lifetime?.expiresAt) - oldest.modifiedAt, await this.#target.lockOf(id)];
    if (!(expiryMs >= 0 || lockedUntil > 0)) return;
    const now = await this.#target.timeOf(id, 'start');
    this.#sharedFrom = now - Math.min(...[expiryMs, lockedUntil - now].filter((ms) => ms >= 0)) / 2;
    if (expiryMs >= 0) {
      const date = new Date(Math.max(oldest.modifiedAt, this.#sharedFrom) + expiryMs).toJSON().slice(0, 10);
      this.notes.push(`a lifecycle rule expires the target's objects, so this backup may be unusable from ${date}`);
    }
  }

  isIntact(object: ObjectRef): boolean {
    return this.#intact.has(nameOf(object)) && isListed(this.#stored, object);
  }

  canShare(object: ObjectRef): boolean {
    return this.isIntact(object) && !this.#needsRenewal(object) && !this.#condemned.has(nameOf(object));
  }

  #needsRenewal(object: ObjectRef): boolean {
    return Number(this.#stored.get(nameOf(object))?.modifiedAt) < this.#sharedFrom;
  }

  /** A lifecycle rule or an operator may have removed or archived an object while the backup ran. */
  async confirm(manifest: Manifest): Promise<void> {
    const stored = await this.#target.objects();
    // A listing can lag behind an upload, so a read decides.
    for (const object of objectsOf(manifest))
      if (!isListed(stored, object))
        await this.#target.read(object).catch((error: Error) => {
          throw (
            undefinedIfDamaged(error) ??
            new Error(`the target changed during the backup: ${error.message}; repeat the backup`)
          );
        });
  }

  /** Stores the bytes under the first of their names that is neither condemned nor unreadable. */
  async write(bytes: Uint8Array): Promise<ObjectRef> {
    let object: ObjectRef = { hash: this.#target.cipher.hash(bytes), bytes: bytes.length };
    for (let copy = 1; ; object = { ...object, copy: copy++ }) {
      const name = nameOf(object);
      if (this.#condemned.has(name)) continue;
      if (!this.#written.has(name)) this.#written.set(name, this.#upload(object, bytes));
      if (await this.#written.get(name)) return object;
    }
  }

  /**
   * Other backups may need an intact object, so it is overwritten only to renew its lifetime, which only S3 limits.
   * Returns false for an unreadable object, because that may be intact too.
   */
  async #upload(object: ObjectRef, bytes: Uint8Array): Promise<boolean> {
    const name = nameOf(object);
    const isUsable = isListed(this.#stored, object) && !this.#needsRenewal(object);
    if (isUsable && !this.isIntact(object) && !this.#unreadable.has(name)) await this.check(object);
    if (this.#unreadable.has(name)) return false;
    if (!(isUsable && this.isIntact(object))) await this.#target.write(object, bytes);
    return true;
  }
}
