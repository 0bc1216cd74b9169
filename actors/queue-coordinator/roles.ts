/**
 * The roles in which the parts of the coordinator receive its engine. A part names the roles that it needs, so its
 * signature says whether it can log a change, wait for a commit or move a message. They are types only: each part holds
 * the engine itself, and calls it directly.
 */
import type { Queue } from '../../src/core/delivery/queue.ts';
import type { Mover } from '../delivery/mover.ts';
import type { Engine } from './engine.ts';
import type { QueueExtension } from './extension.ts';

type Role<Member extends keyof Engine> = Readonly<Pick<Engine, Member>>;

/** The queues, their memory and the node around them. Every other role includes it. */
export interface Queues
  extends Role<'client' | 'init' | 'log' | 'state' | 'security' | 'now' | 'rerouting' | 'whyDeleted'>,
    Role<'full' | 'isFullFor' | 'hasRoomFor'> {
  readonly extensions: ReadonlyMap<string, QueueExtension>;
  readonly touched: ReadonlySet<Queue>;
  /** Only to see the pending moves, and to wait for them. */
  readonly mover: Omit<Mover, 'move' | 'hurry' | 'flush' | 'forgetDeleted'>;
}

/** Reads records and spilled index pages, and knows which missing records an undo may bring back. */
export type Reads = Queues & Role<'reader' | 'pages' | 'filterOf' | 'kept' | 'hidden'>;

/** Waits for the end of the turn, for a commit, or for a quorum to confirm the leadership. */
export type Commits = Queues &
  Role<'atEndOfTurn' | 'whenLogged' | 'whenCommitted' | 'awaitingCommit' | 'whenConfirmed' | 'confirm'>;

/** Declares and deletes queues, and proposes records to the state log. */
export type StateWriter = Queues & Role<'declare' | 'delete' | 'change' | 'propose' | 'checkpoint'>;

/** Takes single messages and jobs out of their queues: to another topic, to the dead letters, or to be kept for an undo. */
export type Moves = Reads & Role<'mover' | 'deadLetters' | 'guard' | 'keeper' | 'jobs'>;

/** Advances the routed offsets, and learns when it must wait for the disk. */
export type Routing = Reads &
  Role<'selections' | 'checkpoints' | 'isBehind' | 'spiller'> &
  Pick<Engine, 'isRouting' | 'rerouting'>;
