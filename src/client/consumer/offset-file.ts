/**
 * Reads and writes a broadcast reader's offset file. Writes go to a temporary file that is then renamed, so a crash
 * leaves either the old or the new version.
 */
import { mkdir, open, readFile, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { isRecord, tryParseJson } from '../../base/json.ts';
import { invalidOption } from '../errors.ts';
import { syncFile } from '../sync-file.ts';

export interface StoredOffsets {
  readonly topic: string;
  /** Topic ids are never reused, so a different id means that the topic was recreated. */
  readonly topicId: number;
  /** Tells the topic from one with the same id in another cluster. Absent from the files of earlier releases. */
  readonly createdAt?: number;
  /** Offset of the next message, by partition. */
  readonly offsets: ReadonlyMap<number, number>;
}

const FORMAT = 1;

/**
 * Returns null if the file does not exist.
 * @throws CallboardError INVALID_OPTION if it is not an offset file.
 */
export async function readOffsets(path: string): Promise<StoredOffsets | null> {
  let text: string;
  try {
    text = await readFile(path, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return null;
    throw error;
  }
  const stored = parse(text);
  if (stored !== null) return stored;
  throw invalidOption(`${path} is not an offset file; use another path, or delete it to start over`);
}

export async function writeOffsets(path: string, { offsets, ...topic }: StoredOffsets): Promise<void> {
  const text = JSON.stringify({ format: FORMAT, ...topic, offsets: Object.fromEntries(offsets) });
  const temporaryPath = `${path}.${process.pid}.tmp`;
  await mkdir(dirname(path), { recursive: true });
  try {
    const file = await open(temporaryPath, 'w');
    try {
      await file.writeFile(`${text}\n`);
      await syncFile(file);
    } finally {
      await file.close();
    }
    await rename(temporaryPath, path);
  } catch (error) {
    await rm(temporaryPath, { force: true });
    throw error;
  }
}

function parse(text: string): StoredOffsets | null {
  const value = tryParseJson(text);
  if (!isRecord(value) || value.format !== FORMAT || !isRecord(value.offsets)) return null;
  if (typeof value.topic !== 'string' || typeof value.topicId !== 'number') return null;
  const offsets = new Map<number, number>();
  for (const [partition, offset] of Object.entries(value.offsets)) {
    if (!/^\d+$/.test(partition) || typeof offset !== 'number' || !Number.isSafeInteger(offset) || offset < 0)
      return null;
    offsets.set(Number(partition), offset);
  }
  return {
    topic: value.topic,
    topicId: value.topicId,
    ...(typeof value.createdAt === 'number' && { createdAt: value.createdAt }),
    offsets,
  };
}
