/** The messages of the undo keeper. */
import type { Address } from '../../runtime/actor.ts';

export type Resource = 'disk space' | 'memory';

/** Repeated for as long as the node is about to refuse something. */
export type Shortage =
  | { readonly type: 'short'; readonly of: 'disk space'; readonly missingBytes: number }
  | { readonly type: 'short'; readonly of: 'memory' };

/** → `undoRoom` */
export interface RoomQuery {
  readonly type: 'undoRoomQuery';
  readonly request: number;
}

export interface Room {
  readonly type: 'undoRoom';
  readonly request: number;
  /** What can be written to the node's disk before entries are given up. */
  readonly diskBytes: number;
  /** What is short although the entries that would free some are gone. A new one would be given up at once. */
  readonly exhausted: readonly Resource[];
}

/** Makes the keeper look at the entries now, and not at its next regular check. */
export interface Wake {
  readonly type: 'wake';
}

export const undoKeeperAddress = (node: Address['node']): Address<Shortage | RoomQuery | Wake> => ({
  node,
  name: 'undo-keeper',
  incarnation: 0,
});

/** A shortage of memory leaves each user the deleted topics that fit this many partitions, which is about 1 MiB. */
export const SPARED_PARTITIONS = 64;
