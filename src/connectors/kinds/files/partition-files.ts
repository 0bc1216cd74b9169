/**
 * Writes one partition to files, each record to exactly one. The records between two checkpoints form a window, with a
 * file for each hour and schema. Before the upload, a checkpoint stores the plan: the window's end and its files' names.
 * A successor reads the same window again and writes only the planned files that are missing. A node that has lost the
 * partition cannot store a plan, so at worst it writes one of those files a second time.
 */
import { randomBytes } from 'node:crypto';
import { posix } from 'node:path';
import { type ObjectStore, StoreError } from '../../../object-stores/store.ts';
import { FRAME_BYTES, schemaIdOf } from '../../../records/values/layout.ts';
import {
  type ConnectorRecord,
  type PartitionWriter,
  Refusal,
  type SinkPartition,
  type WriteContext,
} from '../../kind.ts';
import type { FileEncoder } from './envelope.ts';
import { JsonLinesEncoder } from './json-lines.ts';

/** Also the extension of the files. */
export type Format = 'parquet' | 'jsonl' | 'jsonl.gz';

/** Stored as the partition's state. */
interface Plan {
  readonly first: number;
  readonly end: number;
  readonly format: Format;
  readonly tag: string;
  /** The key and size of each file. */
  readonly files: readonly (readonly [string, number])[];
}

export interface FilesHost {
  readonly store: ObjectStore;
  readonly name: string;
  readonly format: Format;
  readonly intervalMs: number;
  /** The size at which a window ends. */
  readonly windowBytes: number;
  now(): number;
  /** Called when rows were added, so that the host can bound the memory of all partitions. */
  grew(bytes: number): void;
  closed(writer: PartitionFiles): void;
}

const FILES_PER_WINDOW_MAX = 64;
const HOUR_MS = 3_600_000;
const LAST_HOUR = Date.UTC(9999, 11, 31, 23) / HOUR_MS;

/** A dead letter's header names its topic, so the name may be anything. */
const pathSegment = (name: string): string =>
  name
    .slice(0, 249)
    .replace(/^\.|[^\w.-]/g, (char) => `%${char.charCodeAt(0).toString(16)}`)
    .slice(0, 255) || '%';

/** The schema id, and for Protobuf the message indexes, which start with twice their number. */
function schemaSuffix(value: Buffer, isProtobuf: boolean): string {
  const indexes = value.subarray(FRAME_BYTES + 1, FRAME_BYTES + 1 + Math.min(8, (value[FRAME_BYTES] ?? 0) / 2));
  return `-s${schemaIdOf(value)}${isProtobuf && indexes.length > 0 ? `m${indexes.toString('hex')}` : ''}`;
}

/** The schema that decides the record's columns. */
const schemaOf = (record: ConnectorRecord): ConnectorRecord['schema'] =>
  record.schema ?? (record.layout && record.source.schema);

export class PartitionFiles implements PartitionWriter {
  readonly #host: FilesHost;
  readonly #partition: SinkPartition;
  readonly #files = new Map<string, { readonly encoder: FileEncoder; rows: number }>();
  /** Set while the window of an earlier plan is read again. */
  #plan: Plan | undefined;
  /** The planned files that the store has. */
  #stored = new Set<string>();
  /** The planned files of which the store has only a part. Release 0.4.0 left such files in HDFS. */
  readonly #partial = new Set<string>();
  #first: number;
  /** In the names of new files, which must not replace older ones if a restored log has reused their offsets. */
  readonly #tag = randomBytes(4).toString('hex');
  #startedAt = 0;
  /** The schema of the window's values that name none. */
  #plainSchema: number | undefined;
  #hour = { number: -1, path: '' };

  constructor(host: FilesHost, partition: SinkPartition) {
    const plan = partition.state as Plan | undefined;
    this.#host = host;
    this.#partition = partition;
    // Retention may have moved the offset into the window. If it is elsewhere, an operator has reset it.
    this.#plan = plan && partition.offset >= plan.first && partition.offset < plan.end ? plan : undefined;
    this.#first = this.#plan?.first ?? partition.offset;
  }

  get bytes(): number {
    return [...this.#files.values()].reduce((sum, { encoder }) => sum + encoder.bytes, 0);
  }

  /** Finds out which files of the last plan were written, and deletes what their interrupted uploads have left. */
  async recover(): Promise<void> {
    for (const [key, size] of (this.#partition.state as Plan | undefined)?.files ?? []) {
      await this.#host.store.deleteTemporaries?.(posix.dirname(key), (name) => name === posix.basename(key));
      const state = await this.#stateOf(key, size);
      if (state === 'whole') this.#stored.add(key);
      else if (state === 'partial') this.#partial.add(key);
    }
    if (this.#plan === undefined) await this.#deletePartial();
  }

  async write(records: readonly ConnectorRecord[], context: WriteContext): Promise<void> {
    for (let from = 0, to = 0; from < records.length; from = to) {
      const record = records[from] as ConnectorRecord;
      while (records[to]?.message === record.message) to++;
      const { offset } = record.message;
      if (this.#plan !== undefined && offset >= this.#plan.end) await this.#flush(this.#plan.end, context);
      if (this.#plan === undefined && this.#endsBefore(record)) await this.#flush(offset, context);
      try {
        const key = this.#keyOf(record);
        if (this.#stored.has(key)) continue;
        if (!this.#files.has(key)) await this.#startFile(key, record);
        this.#add(key, records.slice(from, to));
      } catch (error) {
        if (!(error instanceof Refusal)) throw error;
        context.refuse(record.message, error);
      }
    }
    await this.idle(context);
  }

  async idle(context: WriteContext): Promise<void> {
    const { next } = context;
    if (this.#plan !== undefined && next >= this.#plan.end) await this.#flush(this.#plan.end, context);
    if (this.#plan !== undefined || next <= this.#first) return;
    const { intervalMs, windowBytes } = this.#host;
    const isDue = this.#host.now() - this.#startedAt >= intervalMs || this.bytes >= windowBytes;
    if (isDue || this.#files.size === 0) await this.#flush(next, context);
  }

  seal(): void {
    for (const { encoder } of this.#files.values()) encoder.seal();
  }

  close(): void {
    this.#files.clear();
    this.#host.closed(this);
  }

  async #stateOf(key: string, size: number): Promise<'whole' | 'partial' | 'missing'> {
    try {
      // Part of an earlier encoding of the same records can be longer than the planned file.
      return (await this.#host.store.get(key, [size - 1, 2])).length === 1 ? 'whole' : 'partial';
    } catch (error) {
      const kind = error instanceof StoreError ? error.kind : undefined;
      if (kind === 'missing') return 'missing';
      if (kind === 'corrupt') return 'partial';
      // Only S3 archives objects, and it never has a part of one.
      if (kind === 'archived') return 'whole';
      throw error;
    }
  }

  /**
   * Deletes the partial files that will not be replaced, because retention or a reset has skipped their records. The
   * others are only overwritten, since a node that has lost the partition could delete its successor's file.
   */
  async #deletePartial(): Promise<void> {
    for (const key of this.#partial) await this.#host.store.delete(key);
    this.#partial.clear();
  }

  #endsBefore(record: ConnectorRecord): boolean {
    const [{ value }, schema] = [record.message, schemaOf(record)];
    if (this.#files.size >= FILES_PER_WINDOW_MAX) return true;
    if (this.#host.format !== 'parquet' || value === null || schemaIdOf(value) === schema?.id) return false;
    return this.#plainSchema !== undefined && this.#plainSchema !== (schema?.id ?? 0);
  }

  /** While a plan applies, only the message and the plan decide, whatever has become of the rule or the registry. */
  #keyOf(record: ConnectorRecord): string {
    const { message, topic } = record;
    const { format } = this.#plan ?? this.#host;
    const hour = Math.min(LAST_HOUR, Math.max(0, Math.floor(message.timestamp / HOUR_MS)));
    if (hour !== this.#hour.number) {
      const time = new Date(hour * HOUR_MS).toISOString();
      this.#hour = { number: hour, path: `record_date=${time.slice(0, 10)}/record_hour=${time.slice(11, 13)}` };
    }
    const { topicId, partition } = this.#partition;
    const name = `${this.#host.name}-${topicId}-${partition}-${String(this.#first).padStart(16, '0')}-${this.#plan?.tag ?? this.#tag}`;
    const keyWith = (suffix: string): string => `${pathSegment(topic)}/${this.#hour.path}/${name}${suffix}.${format}`;
    const original = message.value;
    if (format !== 'parquet') return keyWith('');
    if (original === null) return keyWith('-null');
    const id = schemaIdOf(original);
    if (id === null) return keyWith('');
    const schema = schemaOf(record);
    if (this.#plan === undefined)
      return keyWith(id === schema?.id ? schemaSuffix(original, schema.type === 'PROTOBUF') : '');
    const planned = [true, false].map((isProtobuf) => keyWith(schemaSuffix(original, isProtobuf)));
    return planned.find((key) => this.#plan?.files.some(([one]) => one === key)) ?? keyWith('');
  }

  async #startFile(key: string, record: ConnectorRecord): Promise<void> {
    const { format } = this.#plan ?? this.#host;
    const encoder =
      format === 'parquet'
        ? await (await import('./parquet.ts')).parquetEncoder(record)
        : new JsonLinesEncoder(format === 'jsonl.gz');
    if (this.#files.size === 0) this.#startedAt = this.#host.now();
    const [{ value }, schema] = [record.message, schemaOf(record)];
    if (value !== null && schemaIdOf(value) !== schema?.id) this.#plainSchema = schema?.id ?? 0;
    this.#files.set(key, { encoder, rows: 0 });
  }

  /** Adds all records of a message, or none. */
  #add(key: string, records: readonly ConnectorRecord[]): void {
    const file = this.#files.get(key) as { encoder: FileEncoder; rows: number };
    const before = file.encoder.pendingBytes;
    for (const add of records.map((record) => file.encoder.prepare(record))) add();
    file.rows += records.length;
    this.#host.grew(file.encoder.pendingBytes - before);
  }

  async #flush(end: number, context: WriteContext): Promise<void> {
    const files = [...this.#files].flatMap(([key, { encoder, rows }]) =>
      rows > 0 ? { key, bytes: encoder.finish() } : [],
    );
    this.#files.clear();
    if (files.length > 0) {
      const { format, files: earlier = [] } = this.#plan ?? { format: this.#host.format };
      const sizes = new Map([...earlier, ...files.map(({ key, bytes }) => [key, bytes.length] as const)]);
      const plan: Plan = { first: this.#first, end, format, tag: this.#plan?.tag ?? this.#tag, files: [...sizes] };
      await context.checkpoint(this.#plan === undefined ? this.#first : this.#partition.offset, plan);
      for (const { key, bytes } of files) {
        await this.#host.store.put(key, bytes);
        this.#partial.delete(key);
      }
    }
    await this.#deletePartial();
    await context.checkpoint(end);
    this.#plan = undefined;
    this.#plainSchema = undefined;
    this.#stored = new Set();
    this.#first = end;
  }
}
