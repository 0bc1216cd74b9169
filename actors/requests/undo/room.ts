/** Finds out beforehand whether the nodes have room to keep what an action removes, or to undo it. */

import { onNode } from '../../../runtime/address.ts';
import { fullAppRefusal } from '../../../src/model/budgets/app-storage.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import { supports } from '../../../src/model/features.ts';
import type { NodeId } from '../../../src/model/ids.ts';
import { ask, type Task } from '../../messaging/task.ts';
import { type Resource, type Room, type RoomQuery, undoKeeperAddress } from '../../undo-keeper/contract.ts';
import { type RequestContext, together } from '../request-context.ts';

export type NodeRoom = Room & { readonly node: NodeId };

const ANSWER_MS_MAX = 1_000;

/** Leaves out the nodes that do not answer. */
export function* roomsOf({ metadata: { cluster }, actor, node: own, isReachable }: RequestContext): Task<NodeRoom[]> {
  // A node with a full disk does not count as alive.
  const others = supports(cluster, 'safeDefaults') ? cluster.members.map(({ id }) => id) : [];
  const nodes = [own as NodeId, ...others.filter((node) => node !== own && isReachable(node))];
  const deadline = actor.monotonic() + ANSWER_MS_MAX;
  const answers = yield* together(
    nodes.map((node) =>
      ask<RoomQuery, Room>(actor, onNode(own, undoKeeperAddress(node)), { type: 'undoRoomQuery' }, deadline),
    ),
  );
  return answers.flatMap((answer, at) => (answer.type === 'undoRoom' ? { ...answer, node: nodes[at] as NodeId } : []));
}

/** Why an entry that takes some of this resource would be given up at once. */
export function lackOf(resource: Resource, rooms: readonly NodeRoom[]): string | null {
  const short = rooms.find(({ exhausted }) => exhausted.includes(resource));
  return short ? `node ${short.node} is short of ${resource}` : null;
}

/** Kept messages hold the records of their topics, which count against the limit of an app. */
export const obstacleForQueue = ({ metadata }: RequestContext, name: string | undefined, rooms: readonly NodeRoom[]) =>
  fullAppRefusal(metadata.documents, name)?.message ?? lackOf('disk space', rooms);

export const cannotKeep = (reason: string): Fault =>
  fault('UNDO_UNAVAILABLE', `this could not be undone, because ${reason}; it goes ahead only as a final action`);
