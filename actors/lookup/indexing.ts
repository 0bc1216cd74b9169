/** Brings a replica's key index one run closer to the end of its log. The files are the only state. */

import {
  chainFrom,
  ENTRY_BYTES,
  type KeyRun,
  type RunSources,
  runName,
  runsToMerge,
} from '../../src/core/log/search/key-run.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import type { Task } from '../messaging/task.ts';
import type { UpdateIndex } from './contract.ts';
import type { LocalReplica } from './local-replica.ts';

/** A shorter tail is cheaper to scan than to index. */
export const TAIL_BYTES_MIN = 64 * KIB;
/** Limits on one step, after which other partitions get their turn. */
const READS_MAX = 64;
const ENTRIES_MAX = 240_000;

/** Returns true if more remains to be indexed. */
export function* updateIndex(replica: LocalReplica, { begin, action }: UpdateIndex): Task<boolean> {
  const names = yield* replica.listFiles();
  if (names === undefined) return false;
  const chain = action === 'extend' ? yield* replica.verified(chainFrom(names, begin)) : [];
  const kept = new Set(chain.map(runName));
  yield* replica.removeFiles(names.filter((name) => !kept.has(name)));
  if (action === 'delete') return false;

  const first = chain.at(-1)?.next ?? begin;
  let run: KeyRun = { first, next: first, entries: 0, lastCrc: 0 };
  const added: Uint8Array[] = [];
  let hasMore = true;
  while (hasMore && added.length < READS_MAX && run.entries < ENTRIES_MAX) {
    const read = yield* replica.read(run.next, MIB);
    if (read === null || (added.length === 0 && read.next >= read.stable && read.bytes.length < TAIL_BYTES_MIN)) {
      read?.arenaRef?.release();
      break;
    }
    const { packed, next, lastCrc } = yield* replica.keyEntries(read);
    added.push(packed);
    run = { first, next, lastCrc, entries: run.entries + packed.length / ENTRY_BYTES };
    hasMore = next < read.stable;
  }
  if (added.length === 0) return false;
  const isWritten = yield* writeRun(replica, chain.slice(chain.length - runsToMerge(chain, run.entries)), run, added);
  return hasMore || !isWritten;
}

/** Replaces the `merged` runs. If one is damaged, they are only deleted, and the result is false. */
function* writeRun(replica: LocalReplica, merged: KeyRun[], fresh: KeyRun, added: Uint8Array[]): Task<boolean> {
  const files: RunSources['files'][number][] = [];
  for (const run of merged) files.push({ run, bytes: yield* replica.readFile(runName(run)) });
  const bytes = yield* replica.callPool<Uint8Array | null>('buildKeyRun', { files, added } satisfies RunSources);
  const entries = merged.reduce((sum, run) => sum + run.entries, fresh.entries);
  if (bytes !== null)
    yield* replica.writeFile(runName({ ...fresh, first: (merged[0] ?? fresh).first, entries }), bytes);
  yield* replica.removeFiles(merged.map(runName));
  return bytes !== null;
}
