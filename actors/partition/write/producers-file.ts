/**
 * Writes a partition's producer snapshots, one at a time and in call order. The file is replaced on the first write
 * after a start and when its slot size changes. Otherwise one slot is overwritten with a single durable write.
 */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../../runtime/ports.ts';
import type { Crc32c } from '../../../src/base/crc.ts';
import { producersPath } from '../../../src/core/log/format/paths.ts';
import { firstSlots, nextSlot, type SlotPlace, type SlotWrite } from '../../../src/core/log/format/slots.ts';
import type { ProducersSnapshot } from '../../../src/core/log/producers/producers.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../../messaging/continuation.ts';

type OnDisk = (error: DiskError | null) => void;

export class ProducersFile {
  readonly #context: Context<Continuation>;
  readonly #partition: PartitionId;
  readonly #crc32c: Crc32c;
  /** Null if the file's contents may be invalid or not durable; the next write then replaces the file. */
  #place: SlotPlace | null = null;
  #file: DiskFile | null = null;
  #busy = false;
  readonly #waiting: (() => void)[] = [];

  constructor(context: Context<Continuation>, partition: PartitionId, crc32c: Crc32c) {
    this.#context = context;
    this.#partition = partition;
    this.#crc32c = crc32c;
  }

  get idle(): boolean {
    return !this.#busy;
  }

  /** Recovery falls back to the previous snapshot if this one is corrupt, unless `discardPrevious` is set. */
  write(state: ProducersSnapshot, discardPrevious: boolean, done: OnDisk): void {
    const run = (): void => {
      this.#busy = true;
      this.#write(state, discardPrevious, (error, place) => {
        this.#busy = false;
        this.#place = place;
        if (error !== null) this.close();
        this.#waiting.shift()?.();
        done(error);
      });
    };
    if (this.#busy) this.#waiting.push(run);
    else run();
  }

  #write(
    state: ProducersSnapshot,
    discardPrevious: boolean,
    done: (error: DiskError | null, place: SlotPlace | null) => void,
  ): void {
    const place = discardPrevious ? null : this.#place;
    const next = place === null ? null : nextSlot(place, this.#partition, state, this.#crc32c);
    const write = next ?? firstSlots(this.#partition, state, this.#crc32c);
    const { slotBytes, sequence } = write;
    const written: OnDisk = (error) => done(error, error === null ? { slotBytes, sequence } : null);
    if (next === null) this.#make(write, written);
    else this.#writeSlot(next, written);
  }

  #make({ bytes }: SlotWrite, done: OnDisk): void {
    this.close();
    this.#context.disk.replace(producersPath(this.#partition), bytes, (error) => resume(() => done(error)));
  }

  #writeSlot(slot: SlotWrite, done: OnDisk): void {
    const { disk } = this.#context;
    if (this.#file !== null) {
      disk.write(this.#file, [slot.bytes], slot.position, (error) => resume(() => done(error)));
      return;
    }
    disk.open(producersPath(this.#partition), { mode: 'write', durable: true }, (error, file) =>
      resume(() => {
        if (file === undefined) {
          done(error);
          return;
        }
        this.#file = file;
        this.#writeSlot(slot, done);
      }),
    );
  }

  close(): void {
    if (this.#file !== null) this.#context.disk.close(this.#file, IGNORE_RESULT);
    this.#file = null;
  }
}
