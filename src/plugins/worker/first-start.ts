/** Where a plugin with `from: 'end'` starts, so that it gets all that is published after its first start on these topics. */
import { setTimeout } from 'node:timers/promises';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import type { Offset, PartitionId, Timestamp } from '../../model/ids.ts';
import type { Broker } from '../broker.ts';
import type { ConsumePlan } from './consume-plan.ts';
import type { StartAt } from './offset-store.ts';
import { DurableState } from './state.ts';

const ENDS_MAX = 5_000;
const ENDS_WAIT_MS = 2_000;
/** If the group has no offset at all after this time, it was deleted, and starts at the present end. */
const FIRST_COMMIT_MS_MAX = 600_000;
/** Later, a missing offset has expired, because its partition was idle. */
const ENDS_VALID_MS = 24 * 3_600_000;

interface FirstStart {
  readonly topics: string;
  /** The newest partition at that time. Later ones have higher ids, and are read from their beginning. */
  readonly partition: number;
  /** This and the next are absent from earlier releases. */
  readonly at?: number;
  /** Messages can arrive before a partition is opened and its offset committed. */
  readonly ends?: Readonly<Record<PartitionId, Offset>>;
}

const stateOf = (broker: Broker, { group }: ConsumePlan): DurableState =>
  new DurableState(broker, `plugin-start/${group}`);

/** Records the first start, unless it is known. */
export async function firstStartOf(broker: Broker, plan: ConsumePlan): Promise<FirstStart> {
  const state = stateOf(broker, plan);
  const topics = plan.patterns.join();
  const known = await state.get<FirstStart>('start');
  if (known?.topics === topics) return known;
  const all = await broker.topics();
  const partition = all.reduce((last, { partitions }) => Math.max(last, partitions.at(-1) ?? -1), -1);
  const read = all.flatMap(({ name, partitions, mirror }) =>
    plan.reads(name) && mirror?.state !== 'copying' ? partitions : [],
  );
  const ends: Record<PartitionId, Offset> = {};
  const finding = read.slice(0, ENDS_MAX).map(async (id) => {
    ends[id] = await broker.offsetAt(id, 'end');
  });
  await Promise.race([Promise.allSettled(finding), setTimeout(ENDS_WAIT_MS, undefined, { ref: false })]);
  return state.update<FirstStart>('start', (other) =>
    other?.topics === topics ? other : { topics, partition, at: brokerNow(), ends },
  );
}

/** Call when the plugin starts, before it opens a partition. */
export async function noteStart(broker: Broker, plan: ConsumePlan): Promise<void> {
  const { topics, partition, at } = await firstStartOf(broker, plan);
  if (at === undefined || brokerNow() - at < FIRST_COMMIT_MS_MAX) return;
  const { parts } = await broker.group({ call: 'committed', group: plan.group } as const);
  if (parts.length === 0) await stateOf(broker, plan).set('start', { topics, partition } satisfies FirstStart);
}

/** The timestamps decide in a partition that could not tell its end, for example because it had no leader. */
export function startIn({ id, topic }: LedPartition, { partition, at = 0, ends }: FirstStart): StartAt {
  if (id > partition) return 'begin';
  if (brokerNow() - at >= ENDS_VALID_MS) return 'end';
  return ends?.[id] ?? (topic.mirror === undefined ? { since: at as Timestamp } : 'end');
}
