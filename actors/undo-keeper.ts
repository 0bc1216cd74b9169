/**
 * Gives up the entries of what can be undone when their time has passed, or when the node needs the room. Kind
 * `undo-keeper`, started once there is an entry.
 * Lives on: shard 0 of every node. View: the entries.
 */

import type { Actor, Address, Context, Down, Drain } from '../runtime/actor.ts';
import type { TopicDefaults } from '../src/core/catalog/decide.ts';
import { lifetimeOf, type UndoEntry, undoEntries } from '../src/model/operations/undo.ts';
import { askCatalog } from './messaging/ask-catalog.ts';
import type { Continuation } from './messaging/continuation.ts';
import type { WithMetadata } from './messaging/leaders.ts';

/** Repeated for as long as the node is about to refuse something. */
export type Shortage =
  | { readonly type: 'short'; readonly of: 'disk space'; readonly missingBytes: number }
  | { readonly type: 'short'; readonly of: 'memory' };

type Inbox = Shortage | Continuation | Down | Drain | { readonly type: 'tick' };

export const undoKeeperAddress = (node: Address['node']): Address<Shortage> => ({
  node,
  name: 'undo-keeper',
  incarnation: 0,
});

const TICK_MS = 500;
/** The room that entries free takes a moment to show, so a shortage gives up more only after this time. */
const RELEASE_MS = 1_500;
/** A request to the catalog may be lost. */
const RETRY_MS = 6_000;

/** The files of a shortened retention, and those that former offsets hold, pile up after the entry was written. */
export const holdsFiles = ({ bytes, kind, isApplying }: UndoEntry): boolean =>
  !isApplying && (bytes > 0 || kind === 'retention' || kind === 'offsets');

/** Selects from the oldest entries. Their memory is not known, so a quarter of them goes at a time. */
function toRelieve(shortage: Shortage, entries: readonly UndoEntry[]): UndoEntry[] {
  if (shortage.of === 'memory') return entries.slice(0, Math.ceil(entries.length / 4));
  let freed = 0;
  return entries.filter(holdsFiles).filter(({ bytes }) => {
    const isNeeded = freed < shortage.missingBytes;
    freed += bytes;
    return isNeeded;
  });
}

export function makeUndoKeeper(
  context: Context<Inbox>,
  _key: string,
  { metadata, defaults }: WithMetadata & { readonly defaults: TopicDefaults },
): Actor<Inbox> {
  let isBusy = false;
  let relievedAt = Number.NEGATIVE_INFINITY;

  const releasable = (): UndoEntry[] => [...undoEntries(metadata.documents).values()].filter((one) => !one.isApplying);

  function giveUp(entries: readonly UndoEntry[], shortOf?: string): void {
    if (entries.length === 0) return;
    isBusy = true;
    const step = { action: 'forget', ids: entries.map(({ id }) => id) } as const;
    askCatalog(context, { type: 'undo', step }, context.monotonic() + RETRY_MS, (result) => {
      isBusy = false;
      if (!result.ok || shortOf === undefined) return;
      relievedAt = context.monotonic();
      const actions = entries.slice(0, 20).map(({ id, action, subject }) => `${id}: ${action} ${subject}`);
      context.log.warn({ entries: entries.length, actions }, `gave up what was kept for undo, for lack of ${shortOf}`);
    });
  }

  function tick(): void {
    context.after(TICK_MS, { type: 'tick' });
    if (isBusy || !metadata.loaded || metadata.outage !== null) return;
    const keepMs = defaults.undoKeepMs ?? 0;
    const hasExpired = (entry: UndoEntry): boolean => {
      const lifetimeMs = lifetimeOf(entry, keepMs);
      return lifetimeMs === 0 || entry.at + lifetimeMs <= context.time.expiryTime(lifetimeMs);
    };
    giveUp(releasable().filter(hasExpired));
  }

  tick();
  return {
    receive(message) {
      if (message.type === 'tick') tick();
      else if (message.type === 'drain') context.stop();
      else if (message.type === 'resume') message.run();
      else if (message.type === 'short' && !isBusy && context.monotonic() >= relievedAt + RELEASE_MS)
        giveUp(toRelieve(message, releasable()), message.of);
    },
  };
}
