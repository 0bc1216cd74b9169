/** A mirror whose source has gone back in time is held: nothing of its copy changes until an operator decides. */
import { type Hold, holdOf, type Mirror, mirrorKeys, type Rewind } from '../../src/model/mirror/documents.ts';
import type { Task } from '../messaging/task.ts';
import type { MirrorHost } from './host.ts';
import { measure } from './local-log.ts';

/**
 * The first reason is kept, unless it would pass by itself.
 * @param isForeign another cluster answers at the source's address.
 */
export function* placeHold(host: MirrorHost, { id, name }: Mirror, reason: string, isForeign = false): Task {
  const before = holdOf(host.metadata.documents, id);
  if (before !== undefined && (isForeign || !before.isForeign)) return;
  host.context.log.error({ mirror: name, reason }, 'the source is not the one that was copied; the mirror is held');
  const promote = `To continue with the copy, run "callboard mirror promote ${name} --force".`;
  const rewind = `run "callboard mirror resume ${name} --rewind".`;
  const message = isForeign
    ? `${reason}. The copy is kept as it is until the source is back. ${promote} If that cluster was restored from a backup of the source, and you want to follow it, ${rewind}`
    : `the source has gone back in time: ${reason}. The copy is kept as it is. ${promote} To give up what the source has lost, ${rewind}`;
  const since = Math.floor(host.context.now());
  const hold: Hold = { cause: 'diverged', message, since, ...(isForeign && { isForeign }) };
  yield* host.write([{ key: mirrorKeys.hold(id), json: JSON.stringify(hold) }]);
}

/**
 * Accepts the source as it is now. Call it once no copy has records that the source lacks, or the mirror is held again.
 * The saved state stays until the source's present state has been copied in full. It does nothing if there is no hold.
 */
export function* liftHold(host: MirrorHost, mirror: Mirror): Task {
  const { id } = mirror;
  if (holdOf(host.metadata.documents, id) === undefined) return;
  const copies = host.topicsOf(mirror).filter((topic) => topic.mirror?.state === 'copying');
  const ends = yield* host.map(copies, function* ({ id: topic, name, partitions, origin, mirror: link = null }) {
    if (origin?.version !== undefined)
      yield* host.changeTopic({ action: 'link', topic, mirror: id, link, origin: { ...origin, version: 0 } });
    const measured = yield* host.map(partitions, (log) => measure(host, log));
    return [name, measured.map(({ end }) => end)] as const;
  });
  const rewind: Rewind = { at: Math.floor(host.context.now()), ends };
  yield* host.write([
    { key: mirrorKeys.rewound(id), json: JSON.stringify(rewind) },
    { key: mirrorKeys.hold(id), json: null },
  ]);
}
