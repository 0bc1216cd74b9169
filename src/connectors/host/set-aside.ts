/** Carries out `connector set-aside` on the node that was asked: leaves the requests, and collects their results. */
import { setTimeout } from 'node:timers/promises';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { type BlockedPartition, namesOfConnector, type SetAsideResult } from '../../model/components/connectors.ts';
import type { Broker } from '../../plugins/broker.ts';
import { DurableState } from '../../plugins/worker/state.ts';
import { type SetAsideRequest, setAsideKey } from '../set-aside.ts';

/** The writers search for this long. The rest of a request's 30 s is for the commit and the response. */
const SEARCH_MS = 22_000;
const COMMIT_MS = 2_000;
const POLL_MS = 200;

interface Nodes {
  /** Makes the blocked partitions try again at once, whatever their backoff is. */
  retry(): Promise<unknown>;
  blocked(): Promise<readonly BlockedPartition[]>;
}

const placeOf = ({ topic, partition }: BlockedPartition): string => `${topic}/${partition}`;

export async function setAside(
  broker: Broker,
  connector: string,
  partitions: readonly BlockedPartition[],
  nodes: Nodes,
): Promise<SetAsideResult[]> {
  const state = new DurableState(broker, `plugin-state/${namesOfConnector(connector).plugin}`);
  const keys = partitions.map((one) => setAsideKey(placeOf(one)));
  const until = brokerNow() + SEARCH_MS;
  const outcomes = async (): Promise<SetAsideResult[]> => {
    const blocked = new Map((await nodes.blocked()).map((one) => [placeOf(one), one]));
    const requests = await Promise.all(keys.map((key) => state.get<SetAsideRequest>(key)));
    return partitions.map((one, index) => {
      const { result } = requests[index] ?? {};
      const still = blocked.get(placeOf(one));
      if (result !== undefined) return { ...one, ...result, outcome: 'set aside' };
      return still === undefined ? { ...one, outcome: 'not failing' } : { ...still, outcome: 'blocked' };
    });
  };
  try {
    for (const key of keys) await state.set(key, { until } satisfies SetAsideRequest);
    await nodes.retry();
    for (;;) {
      await setTimeout(POLL_MS);
      const results = await outcomes();
      // A partition that is still searching has not failed again since the restart.
      if (results.every(({ outcome }) => outcome !== 'not failing') || brokerNow() > until + COMMIT_MS) return results;
    }
  } finally {
    for (const key of keys) await state.set(key, undefined);
  }
}
