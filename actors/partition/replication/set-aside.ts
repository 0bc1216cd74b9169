/** Copies the end of a log to `set-aside/` before a reset discards it, because it holds committed records. */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../../runtime/ports.ts';
import {
  encodeSetAsideHeader,
  SET_ASIDE_FOLDER,
  type SetAsideHeader,
  setAsideName,
} from '../../../src/core/log/format/set-aside.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { damageAt } from '../../../src/core/log/partition/reading.ts';
import type { ReplicaStore } from '../../../src/core/replication/protocol.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { lastEpoch } from '../../../src/model/topics/epoch-history.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../../messaging/continuation.ts';

export class SetAside {
  readonly path: string;
  readonly #context: Context<Continuation>;
  readonly #store: Pick<ReplicaStore, 'read'> & { readonly log: PartitionLog };
  readonly #header: SetAsideHeader;
  readonly #done: (error: string | null) => void;
  #file: DiskFile | undefined;
  #position = 0;
  /** Every batch so far was corrupt. No file is left in that case. */
  isEmpty = true;

  /** @param done is called once the file is durable, or with the reason why it is not. */
  constructor(
    context: Context<Continuation>,
    store: Pick<ReplicaStore, 'read'> & { readonly log: PartitionLog },
    header: SetAsideHeader,
    done: (error: string | null) => void,
  ) {
    const { partition, epochs } = store.log;
    this.path = `${SET_ASIDE_FOLDER}/${setAsideName(partition, lastEpoch(epochs), header)}`;
    this.#context = context;
    this.#store = store;
    this.#header = header;
    this.#done = done;
    const { disk } = context;
    const open = (): void =>
      disk.remove(
        this.#draft,
        this.#then(() => this.#open()),
      );
    disk.makeFolder(
      SET_ASIDE_FOLDER,
      this.#then(() => disk.syncFolder('.', this.#then(open))),
    );
  }

  get #draft(): string {
    return `${this.path}.new`;
  }

  #open(): void {
    this.#context.disk.open(this.#draft, { mode: 'write' }, (error, file) => {
      this.#file = file;
      const header = encodeSetAsideHeader(this.#header, this.#store.log.tools.crc32c);
      return this.#then(() => this.#append(header, () => this.#copy(this.#header.from as Offset)))(error);
    });
  }

  #append(bytes: Uint8Array, next: () => void): void {
    this.#context.disk.write(this.#file as DiskFile, [bytes], this.#position, this.#then(next));
    this.#position += bytes.length;
  }

  #copy(offset: Offset): void {
    const { log } = this.#store;
    if (offset >= this.#header.to) {
      this.#install();
      return;
    }
    this.#store.read(offset, this.#header.to as Offset, (batches) => {
      const damage = damageAt(log, offset);
      if (batches !== null) {
        const bytes = new Uint8Array(batches.payload.bytes ?? []);
        batches.payload.arenaRef?.release();
        this.isEmpty = false;
        this.#append(bytes, () => this.#copy(batches.next));
      } else if (damage !== null) this.#copy(damage[1]);
      else this.#finish(`offset ${offset} could not be read`);
    });
  }

  #install(): void {
    const { disk } = this.#context;
    if (this.isEmpty) {
      disk.remove(
        this.#draft,
        this.#then(() => this.#finish(null)),
      );
      return;
    }
    const syncName = (): void =>
      disk.syncFolder(
        SET_ASIDE_FOLDER,
        this.#then(() => this.#finish(null)),
      );
    disk.sync(
      this.#file as DiskFile,
      this.#then(() => disk.rename(this.#draft, this.path, this.#then(syncName))),
    );
  }

  #then(next: () => void): (error: DiskError | null) => Continuation {
    return (error) => resume(() => (error === null ? next() : this.#finish(error.message)));
  }

  #finish(error: string | null): void {
    if (this.#file !== undefined) this.#context.disk.close(this.#file, IGNORE_RESULT);
    this.#done(error);
  }
}
