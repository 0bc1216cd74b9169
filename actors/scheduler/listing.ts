/** Lists the waiting messages of a partition: all in due order, or those with given ids. */
import type { DueEntry } from '../../src/core/delivery/schedule/due-index.ts';
import { type Target, takeEntries } from '../../src/core/delivery/schedule/schedule.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import { KIB } from '../../src/model/limits.ts';
import { hashKey } from '../../src/records/key-hash.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { PayloadLog } from './payload-log.ts';
import type { Tenure } from './tenure.ts';

type Selection = { readonly entries: readonly DueEntry[] } & Pick<ReplyOf<'listScheduled'>, 'next' | 'answered'>;

const SCANNED_MAX = 50_000;
const PAGE_BYTES_MAX = 256 * KIB;
/** More than one covers collisions. */
const ENTRIES_PER_HASH_MAX = 4;

export function listScheduled(
  { schedule, services }: Tenure,
  payloads: PayloadLog,
  ask: RequestOf<'listScheduled'>,
  done: (outcome: Result<ReplyOf<'listScheduled'>>) => void,
): void {
  const { call, topic, partition } = ask;
  const target = schedule.target({ topic, partition });
  const { entries, ...progress } = select(target, ask);
  const page = {
    call,
    total: target?.waiting.count ?? 0,
    ...progress,
    handles: entries.map(({ deliverAt, id }) => ({ topic, partition, deliverAt, id })),
  };
  if (entries.length === 0) done(ok({ ...page, batch: new Uint8Array(0) }));
  else
    payloads.read(entries, (read) => done(read.ok ? ok({ ...page, batch: read.value.finish(services.crc32c) }) : read));
}

function select(
  target: Target | undefined,
  { after, id, messageIds, countMax }: RequestOf<'listScheduled'>,
): Selection {
  if (messageIds !== undefined) return byMessageIds(target, messageIds);
  const later = target?.waiting.from({ deliverAt: after?.deliverAt ?? 0, id: (after?.id ?? -1) + 1 }) ?? [];
  return id === undefined ? { entries: takeEntries(later, PAGE_BYTES_MAX, countMax) } : byId(later, id);
}

function byId(entries: Iterable<DueEntry>, id: number): Selection {
  let scanned = 0;
  for (const entry of entries) {
    if (entry.id === id) return { entries: [entry] };
    if (++scanned === SCANNED_MAX) return { entries: [], next: { deliverAt: entry.deliverAt, id: entry.id } };
  }
  return { entries: [] };
}

/** Includes the messages that are being appended, so that each is here or in its partition. */
function byMessageIds(target: Target | undefined, ids: readonly string[]): Selection {
  if (target === undefined) return { entries: [], answered: ids.length };
  const encoder = new TextEncoder();
  const hashes = ids.map((id) => hashKey(encoder.encode(id)));
  const byHash = new Map<number | undefined, DueEntry[]>(hashes.map((hash) => [hash, []]));
  for (const entry of [...target.moving, ...target.waiting.withHashes(new Set(hashes))])
    byHash.get(entry.hash)?.push(entry);
  const entries: DueEntry[] = [];
  let answered = 0;
  for (let bytes = 0; answered < ids.length && bytes < PAGE_BYTES_MAX; answered++)
    for (const entry of byHash.get(hashes[answered])?.splice(0).slice(0, ENTRIES_PER_HASH_MAX) ?? []) {
      entries.push(entry);
      bytes += entry.size;
    }
  return { entries, answered };
}
