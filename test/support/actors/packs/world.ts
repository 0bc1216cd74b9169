/** A storage world that packs its partitions, and the records that each of them must have. */
import { crc32c } from '@node-rs/crc32';
import { directoryBytes, PackDirectory } from '../../../../src/core/log/format/pack.ts';
import { parsePackName } from '../../../../src/core/log/format/paths.ts';
import { KIB } from '../../../../src/model/limits.ts';
import { batch, type StorageOptions, StorageWorld } from '../../storage-world.ts';

export const FIRST = 64;
export const PARTITIONS = Array.from({ length: 12 }, (_, index) => FIRST + index);

export class PackWorld extends StorageWorld {
  readonly expected = new Map<number, [number, string][]>(PARTITIONS.map((partition) => [partition, []]));

  constructor({ packs, init, ...options }: StorageOptions = {}) {
    super({ ...options, packs: { partitionsMin: 4, ...packs }, init: { journalFileBytes: 272 * KIB, ...init } });
  }

  /** Appends one record to each partition. A record's timestamp is 1,000 + 10 × its offset. */
  round(partitions = PARTITIONS, bytes = 3_000): void {
    const sent = partitions.map((partition) => {
      const records = this.expected.get(partition) ?? [];
      const offset = (records.at(-1)?.[0] ?? -1) + 1;
      const value = `${partition}/${offset} `.padEnd(bytes + (offset % 7), 'x');
      records.push([offset, value]);
      return [this.append(partition, batch([value], 1_000 + 10 * offset)), offset] as const;
    });
    this.until(() => sent.every(([request]) => this.answer(request) !== undefined));
    for (const [request, offset] of sent)
      if (this.outcome(request) !== offset) throw new Error(`expected offset ${offset}, got ${this.outcome(request)}`);
  }

  /** Appends until so many more packs have been written. */
  pack(count = 1, partitions = PARTITIONS): void {
    const known = new Set(this.packs());
    const goal = known.size + count;
    for (let rounds = 0; known.size < goal; rounds++) {
      if (rounds > 100 * count) throw new Error(`no pack was written: ${this.logged.join('\n')}`);
      this.round(partitions);
      this.run(60);
      for (const name of this.packs()) known.add(name);
    }
    this.run(100);
  }

  /** Lets the partitions free their chunks, so that reads go to the packs. */
  idle(): void {
    this.run(11_000);
  }

  names(folder: string): string[] {
    let names: string[] | undefined;
    this.disk.list(folder, (_error, entries = []) => {
      names = entries.map(({ name }) => name);
    });
    this.until(() => names !== undefined);
    return names ?? [];
  }

  /** Paths, oldest first. */
  packs(): string[] {
    const sequence = (name: string): number => parsePackName(name)?.sequence ?? 0;
    const names = this.names('journal').filter((name) => sequence(name) > 0);
    return names.sort((a, b) => sequence(a) - sequence(b)).map((name) => `journal/${name}`);
  }

  segments(partition = FIRST): string[] {
    return this.names(`partitions/${partition}`).filter((name) => name.endsWith('.log'));
  }

  has(path: string, partition: number): boolean {
    const rows = parsePackName(path.slice('journal/'.length))?.rows ?? 0;
    const directory = PackDirectory.decode(this.disk.peek(path).subarray(-directoryBytes(rows)), rows, crc32c);
    return (directory?.rowsOf(partition as never).length ?? 0) > 0;
  }

  /** The partition's first row in a pack, and the positions of the pack's two directories. */
  rowIn(path: string, partition = FIRST) {
    const [bytes, rows] = [this.disk.peek(path), parsePackName(path.slice('journal/'.length))?.rows ?? 0];
    const directories = [bytes.length - 2 * directoryBytes(rows), bytes.length - directoryBytes(rows)] as const;
    const [row] = PackDirectory.decode(bytes.subarray(directories[1]), rows, crc32c)?.rowsOf(partition as never) ?? [];
    if (row === undefined) throw new Error(`${path} has no extent of partition ${partition}`);
    return { ...row, directories };
  }

  /** The partitions whose records differ from the expected ones. */
  wrong(partitions = PARTITIONS, bytesMax?: number): string[] {
    return partitions.flatMap((partition) => {
      const expected = this.expected.get(partition) ?? [];
      const found = this.readAll(partition, expected[0]?.[0] ?? 0, bytesMax);
      if (JSON.stringify(found) === JSON.stringify(expected)) return [];
      return [`${partition}: ${typeof found === 'string' ? found : `${found.length} of ${expected.length} records`}`];
    });
  }
}
