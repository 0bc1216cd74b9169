/** The rates at which nodes may copy the partitions that move between them, stored as documents. */
import type { Documents, DocumentWrite } from './documents.ts';

export const THROTTLES_NAMESPACE = 'move-throttles';
export const DIRECTIONS = ['send', 'receive'] as const;
export type Direction = (typeof DIRECTIONS)[number];
/** Kafka's tools also set a rate for moves between a node's data folders. It is always met, because a node has one folder. */
export const RATES = [...DIRECTIONS, 'folders'] as const;
export type Rate = (typeof RATES)[number];

/** Bytes per second. A direction that is absent for a node has the default's rate, or no limit. */
export interface MoveThrottle extends Readonly<Partial<Record<Rate, number>>> {
  /** Absent for the default of all nodes. */
  readonly node?: number;
}

/** In a change, this removes a rate. An absent direction stays as it is. */
export const NO_THROTTLE = -1;

const keyOf = (node: number | undefined, direction: Rate): string => `${node ?? ''}/${direction}`;

function ownRate(documents: Documents, node: number | undefined, direction: Direction): number | undefined {
  const document = documents.get(THROTTLES_NAMESPACE, keyOf(node, direction));
  return document && Number(document.json);
}

export const effectiveRate = (documents: Documents, node: number, direction: Direction): number =>
  ownRate(documents, node, direction) ?? ownRate(documents, undefined, direction) ?? Number.POSITIVE_INFINITY;

/** The default first, then by node. */
export function listThrottles(documents: Documents, rates: readonly Rate[] = DIRECTIONS): MoveThrottle[] {
  const byNode = new Map<number, MoveThrottle>();
  for (const { key, json } of documents.list(THROTTLES_NAMESPACE)) {
    const [name, direction] = key.split('/') as [string, Rate];
    if (!rates.includes(direction)) continue;
    const node = Number(name);
    byNode.set(node, { ...(node > 0 && { node }), ...byNode.get(node), [direction]: Number(json) });
  }
  return [...byNode].sort(([a], [b]) => a - b).map(([, throttle]) => throttle);
}

export const throttleWrites = (change: MoveThrottle): DocumentWrite[] =>
  RATES.flatMap((direction) => {
    const rate = change[direction];
    return rate === undefined
      ? []
      : [{ key: keyOf(change.node, direction), json: rate === NO_THROTTLE ? null : `${rate}` }];
  });
