/** Background produce load for fault tests, and a check that each acknowledged message is stored exactly once. */
import type { ExecutionContext } from 'ava';
import type { Client } from '../../src/client/index.ts';

export interface Flow {
  /** Values by partition:offset. */
  readonly acked: ReadonlyMap<string, string>;
  /** Delivery failures, which stop the load. Empty as long as the node recovers in time. */
  readonly failures: readonly Error[];
  stop(): Promise<void>;
}

/** Sends numbered messages to all partitions until stopped. `bytes` gives the size for each message number. */
export function flow(
  client: Client,
  topic: string,
  partitions: number,
  bytes: (number: number) => number = () => 0,
): Flow {
  const producer = client.producer({ lingerMs: 1, deliveryTimeoutMs: 240_000 });
  const acked = new Map<string, string>();
  const failures: Error[] = [];
  let stopping = false;
  const done = (async () => {
    for (let number = 0; !stopping && failures.length === 0; number++) {
      const sends = Array.from({ length: partitions }, async (_, partition) => {
        const value = `message ${number} to ${partition} `.padEnd(bytes(number), '.');
        const sent = await producer.send({ topic, partition, value });
        acked.set(`${sent.partition}:${sent.offset}`, value);
      });
      for (const result of await Promise.allSettled(sends))
        if (result.status === 'rejected') failures.push(result.reason as Error);
    }
    await producer.close();
  })();
  return {
    acked,
    failures,
    stop: async () => {
      stopping = true;
      await done;
    },
  };
}

/** Waits for `by` more acknowledgements. Throws if a delivery fails. */
export async function untilGrown({ acked, failures }: Omit<Flow, 'stop'>, by: number): Promise<void> {
  const target = acked.size + by;
  while (acked.size < target) {
    if (failures[0] !== undefined) throw failures[0];
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

/** Asserts that every acknowledged message is at its offset and that there are no duplicates. */
export async function checkAll(
  t: ExecutionContext,
  client: Client,
  topic: string,
  acked: ReadonlyMap<string, string>,
): Promise<void> {
  const reader = client.reader({ topic, from: 'begin' });
  const found = new Map<string, string>();
  const ends = await reader.ends();
  const total = [...ends.values()].reduce((sum, end) => sum + end, 0);
  let read = 0;
  while (read < total) {
    for (const { partition, offset, value } of await reader.poll({ max: 10_000, waitMs: 5_000 })) {
      found.set(`${partition}:${offset}`, Buffer.from(value ?? []).toString());
      read += 1;
    }
  }
  await reader.close();
  const wrong = [...acked].filter(([place, value]) => found.get(place) !== value).map(([place]) => place);
  t.deepEqual(wrong, [], 'every acknowledged message is at its offset');
  t.is(new Set(found.values()).size, found.size, 'no duplicates');
  t.true(acked.size > 100, `enough messages were acknowledged: ${acked.size}`);
}
