/** Asks the broker what it has done with a message, as `callboard trace` does. */

import type { Recipient, Whereabouts } from '../../../model/queues/trace.ts';
import type { AdminApi } from '../accounts.ts';
import type { Place } from '../messages/load.ts';

export interface Trace {
  readonly atMs: number;
  readonly recipients: readonly (Recipient & Whereabouts)[];
}

const TRACE_MS_MAX = 10_000;
const LOAD_MS_MAX = 90_000;

export const isOwed = ({ state }: Whereabouts): boolean => ['waiting', 'delayed', 'leased', 'retrying'].includes(state);

/** Undefined if the broker cannot tell at the moment. */
export async function recipientsOf(
  api: AdminApi,
  { topic, partition, offset }: Place,
): Promise<Trace['recipients'] | undefined> {
  const path = `/api/v1/topics/${encodeURIComponent(topic)}/trace?partition=${partition}&offset=${offset}`;
  try {
    const response = await api(path, AbortSignal.timeout(TRACE_MS_MAX));
    const { items: [item] = [] } = (await response.json()) as {
      items?: (Pick<Trace, 'recipients'> & { complete: boolean })[];
    };
    return item?.complete ? item.recipients : undefined;
  } catch {
    return undefined;
  }
}

/** A node loads its admin API on first use, which would keep a frozen process waiting. */
export async function prepareTraces(api: AdminApi, topic: string): Promise<void> {
  const path = `/api/v1/topics/${encodeURIComponent(topic)}/trace?partition=0&offset=0`;
  await (await api(path, AbortSignal.timeout(LOAD_MS_MAX))).arrayBuffer();
}

/** Up to `count` items, evenly spread from the first to the last. */
export function spread<Item>(items: readonly Item[], count: number): Item[] {
  if (items.length <= count) return [...items];
  return Array.from(
    { length: count },
    (_, index) => items[Math.round((index * (items.length - 1)) / (count - 1))] as Item,
  );
}
