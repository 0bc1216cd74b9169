/** A mirror whose source has gone back in time is held: nothing of its copy changes until an operator decides. */
import { type Hold, holdOf, type Mirror, mirrorKeys } from '../../src/model/mirror/documents.ts';
import type { Task } from '../messaging/task.ts';
import type { MirrorHost } from './host.ts';

/** The first reason is kept. */
export function* placeHold(host: MirrorHost, { id, name }: Pick<Mirror, 'id' | 'name'>, message: string): Task {
  if (holdOf(host.metadata.documents, id) !== undefined) return;
  host.context.log.error({ mirror: name, reason: message }, 'the source has gone back in time; the mirror is held');
  const hold: Hold = { cause: 'diverged', message, since: Math.floor(host.context.now()) };
  yield* host.write([{ key: mirrorKeys.hold(id), json: JSON.stringify(hold) }]);
}

/**
 * Accepts the source as it is now. Call it once no copy has records that the source lacks, or the mirror is held again.
 * The saved state stays until the source's present state has been copied in full. It does nothing if there is no hold.
 */
export function* liftHold(host: MirrorHost, { id }: Pick<Mirror, 'id'>): Task {
  if (holdOf(host.metadata.documents, id) === undefined) return;
  yield* host.write([
    { key: mirrorKeys.hold(id), json: null },
    { key: mirrorKeys.rewound(id), json: JSON.stringify({ at: Math.floor(host.context.now()) }) },
  ]);
}
