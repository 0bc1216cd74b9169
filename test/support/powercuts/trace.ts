/**
 * An ordered trace of disk changes and syncs, with start and completion events. Files have inode-like numbers that
 * survive renames, and a folder maps names to entries.
 */

/** A directory entry: a file number, a folder, or null once removed. */
export type Entry = number | 'folder' | null;

export type Change =
  | { readonly type: 'write'; readonly file: number; readonly position: number; readonly bytes: Uint8Array }
  | { readonly type: 'truncate'; readonly file: number; readonly length: number }
  /** An atomic update of directory entries. */
  | { readonly type: 'names'; readonly folder: string; readonly names: readonly (readonly [name: string, Entry])[] };

/** The target of a sync: a file number or a folder path. */
export type SyncTarget = number | string;
export const syncTargetOf = (change: Change): SyncTarget => (change.type === 'names' ? change.folder : change.file);

export type Event =
  | {
      readonly type: 'begun';
      readonly call: number;
      readonly changes: readonly Change[];
      /** The file's path if the write is durable on completion (O_DSYNC); otherwise null. */
      readonly durable: string | null;
    }
  | { readonly type: 'syncing'; readonly call: number; readonly place: SyncTarget; readonly path: string }
  | { readonly type: 'done'; readonly call: number };

export class Trace {
  readonly events: Event[] = [];
  /** Bytes of write data that the trace holds. */
  bytes = 0;
  #calls = 0;

  /** The current position, used as a logical clock. */
  get now(): number {
    return this.events.length;
  }

  begin(changes: readonly Change[], durable: string | null = null): number {
    const call = ++this.#calls;
    for (const change of changes) if (change.type === 'write') this.bytes += change.bytes.length;
    this.events.push({ type: 'begun', call, changes, durable });
    return call;
  }

  sync(place: SyncTarget, path: string): number {
    const call = ++this.#calls;
    this.events.push({ type: 'syncing', call, place, path });
    return call;
  }

  done(call: number): void {
    this.events.push({ type: 'done', call });
  }
}
