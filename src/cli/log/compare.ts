/**
 * `cluster salvage --compare`: sets aside the records of a stopped node that the cluster lacks. It compares the records
 * themselves, because a cluster whose metadata went back in time has used the same offsets and epochs again.
 */
import { existsSync } from 'node:fs';
import { mkdir, open, rename, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { crc32c } from '../../client/checksum.ts';
import type { Client } from '../../client/client.ts';
import type { Reader } from '../../client/consumer/reader.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { syncFile } from '../../client/sync-file.ts';
import { encodeSetAsideHeader, SET_ASIDE_FOLDER, setAsideName } from '../../core/log/format/set-aside.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { isControl, isTransactional } from '../../records/control.ts';
import { type RequestLimits, TIMEOUT_MS_DEFAULT } from '../client.ts';
import { CommandError, EXIT } from '../exit.ts';
import { diskFolder } from './files.ts';
import { openBatch, SALVAGED_SUFFIX, scanSetAside } from './set-aside-file.ts';
import { type StoredBatch, StoredBatches } from './stored-batches.ts';

/** The comparison starts this many batches before the end, and goes further back until it meets a common record. */
const FIRST_WINDOW = 256;

/** Returns the number of corrupt batches that had to be left out. */
export async function setAsideMissing(
  data: string,
  topics: readonly Topic[],
  client: Client,
  limits: RequestLimits,
): Promise<number> {
  const stored = await StoredBatches.open(diskFolder(data));
  const known = new Map((await client.admin().listTopics(limits)).map((topic) => [topic.name, topic]));
  let corrupt = 0;
  for (const { name, partitions, settings } of topics) {
    for (const [partition, id] of partitions.entries()) {
      const batches = await stored.of(id);
      if (batches.length === 0) continue;
      const live = { client, topic: name, partition, limits, isCompacted: settings.cleanup.includes('compact') };
      const exists = partition < (known.get(name)?.partitions.length ?? 0);
      const missing = batches.slice(exists ? await firstMissing(stored, batches, live) : 0);
      corrupt += await writeFile(join(data, SET_ASIDE_FOLDER), stored, missing, live);
    }
  }
  return corrupt;
}

interface LivePartition {
  readonly client: Client;
  readonly topic: string;
  readonly partition: number;
  readonly isCompacted: boolean;
  readonly limits: RequestLimits;
}

async function firstMissing(stored: StoredBatches, batches: StoredBatch[], live: LivePartition): Promise<number> {
  for (let window = FIRST_WINDOW; ; window *= 8) {
    const start = Math.max(0, batches.length - window);
    const common = await countCommon(stored, batches.slice(start), live);
    if (common > 0 || start === 0) return start + common;
  }
}

/** Retention, compaction and aborts also remove records, but such a gap is followed by common records. */
async function countCommon(stored: StoredBatches, batches: StoredBatch[], live: LivePartition): Promise<number> {
  await using records = await LiveRecords.open(live, batches[0]?.entry.base ?? 0);
  let common = 0;
  for (const [index, batch] of batches.entries()) {
    const bytes = await stored.read(batch);
    if (bytes === null || isControl(bytes)) continue;
    if (await records.includeAnyOf(bytes)) common = index + 1;
    else if (common > 0 && !live.isCompacted && !isTransactional(bytes)) break;
  }
  return common;
}

/** A partition of the cluster, read once in offset order. */
class LiveRecords {
  readonly #reader: Reader;
  readonly #live: LivePartition;
  readonly #end: number;
  #next: ReceivedMessage | undefined;

  static async open(live: LivePartition, from: number): Promise<LiveRecords> {
    const { client, topic, partition, limits } = live;
    const reader = client.reader({ topic, partitions: [partition], fetchWaitMs: 20 });
    const signal = AbortSignal.any([limits.signal, AbortSignal.timeout(limits.timeoutMs ?? TIMEOUT_MS_DEFAULT)]);
    const end = (await reader.ends({ signal })).get(partition) ?? 0;
    await reader.seek({ offset: Math.min(from, end) }, partition, signal);
    return new LiveRecords(reader, live, end);
  }

  private constructor(reader: Reader, live: LivePartition, end: number) {
    this.#reader = reader;
    this.#live = live;
    this.#end = end;
  }

  async includeAnyOf(batch: Uint8Array): Promise<boolean> {
    for (const records = openBatch(batch, this.#live.topic); records.next(); ) {
      const message = await this.#at(records.offset);
      if (
        message?.timestamp === records.timestamp &&
        isSame(message.key, records.key) &&
        isSame(message.value, records.value)
      )
        return true;
    }
    return false;
  }

  /** Only the reader's position proves that an offset has no record; a slow response does not. */
  async #at(offset: number): Promise<ReceivedMessage | undefined> {
    const { topic, partition, limits } = this.#live;
    let deadline = performance.now() + (limits.timeoutMs ?? TIMEOUT_MS_DEFAULT);
    while ((this.#next?.offset ?? -1) < offset) {
      if (offset >= this.#end || (this.#reader.positions().get(partition) ?? 0) > offset) return undefined;
      if (performance.now() > deadline)
        throw new CommandError(
          EXIT.refused,
          `partition ${partition} of ${topic} cannot be read`,
          'Try again once the cluster is healthy.',
        );
      [this.#next] = await this.#reader.poll({ max: 1, waitMs: 50, signal: limits.signal });
      if (this.#next !== undefined) deadline = performance.now() + (limits.timeoutMs ?? TIMEOUT_MS_DEFAULT);
    }
    return this.#next?.offset === offset ? this.#next : undefined;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#reader.close();
  }
}

const isSame = (one: Uint8Array | null, other: Uint8Array | null): boolean =>
  one === null || other === null ? one === other : Buffer.compare(one, other) === 0;

/** Returns the number of corrupt batches. The name depends only on the log's end, so nothing is salvaged twice. */
async function writeFile(
  folder: string,
  stored: StoredBatches,
  batches: readonly StoredBatch[],
  { topic, partition }: LivePartition,
): Promise<number> {
  const [first, last] = [batches[0]?.entry, batches.at(-1)?.entry];
  if (first === undefined || last === undefined) return 0;
  const header = { topic, partition, from: first.base, to: last.next, at: Date.now() };
  const path = join(folder, setAsideName(last.partition, last.epoch, { ...header, from: 0 }));
  if (existsSync(path + SALVAGED_SUFFIX)) return 0;
  await mkdir(folder, { recursive: true });
  const file = await open(`${path}.new`, 'w');
  let corrupt = 0;
  try {
    await file.appendFile(encodeSetAsideHeader(header, crc32c));
    for (const batch of batches) {
      const bytes = await stored.read(batch);
      if (bytes === null) corrupt++;
      else await file.appendFile(bytes);
    }
    await syncFile(file);
  } finally {
    await file.close();
  }
  const written = await diskFolder(folder).open(`${basename(path)}.new`);
  const contents = await scanSetAside(written).finally(() => written.close());
  const hasRecords = typeof contents === 'string' || contents.committed.length + contents.undecided > 0;
  await (hasRecords ? rename(`${path}.new`, path) : rm(`${path}.new`));
  return corrupt;
}
