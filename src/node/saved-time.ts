/** Starts the broker's time from `clock.json`, and keeps that file up to date. */
import { readFileSync } from 'node:fs';
import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { type BrokerTime, type SavedTime, SKEW_MS_MIN, TICK_MS } from '../../runtime/broker-time.ts';
import type { WriteFence } from '../../runtime/disk/write-fence.ts';
import { checkedText, readChecked } from '../base/checked-text.ts';

const CLOCK_FILE = 'clock.json';
const SAVE_MS = 60_000;

/** Returns the function that saves the time once more, and stops. */
export function keepTime(
  time: BrokerTime,
  folder: string,
  fence: WriteFence,
  isClustered: boolean,
): () => Promise<void> {
  const path = join(folder, CLOCK_FILE);
  time.start(readSaved(path));
  // A cluster's time comes from its majority, so a member leaves this to the clock keeper.
  if (!isClustered) time.settle(time.skewMs);
  let last: SavedTime = { at: Number.NEGATIVE_INFINITY, pendingMs: 0, skewMs: 0, steps: [] };
  const save = async (isLast: boolean): Promise<void> => {
    const { saved } = time;
    const isDue =
      Math.abs(saved.at - last.at) >= SAVE_MS ||
      saved.oldTime?.[0] !== last.oldTime?.[0] ||
      Math.abs(saved.pendingMs - last.pendingMs) + Math.abs(saved.skewMs - last.skewMs) > SKEW_MS_MIN;
    if (!(isDue || isLast) || !time.isSet || fence.state !== 'valid') return;
    await writeFile(`${path}.new`, checkedText({ ...saved }, crc32), { mode: 0o640, flush: true });
    await rename(`${path}.new`, path);
    last = saved;
  };
  let saving = Promise.resolve();
  const saveInTurn = (isLast: boolean): Promise<void> => {
    // After a failure, as on a full disk, the next start continues from an earlier time, which is safe.
    saving = saving.then(() => save(isLast)).catch(() => undefined);
    return saving;
  };
  const timer = setTimeout(() => void saveInTurn(false).then(() => timer.refresh()), TICK_MS).unref();
  return () => {
    clearTimeout(timer);
    return saveInTurn(true);
  };
}

/** A node without a usable file starts from the machine's clock. */
function readSaved(path: string): SavedTime | null {
  try {
    const { value, wrong } = readChecked(readFileSync(path, 'utf8'), crc32);
    return wrong === null ? (value as unknown as SavedTime) : null;
  } catch {
    return null;
  }
}
