/** Where a plugin with `from: 'end'` starts, so that it gets all that is published after its first start on these topics. */
import { setTimeout } from 'node:timers/promises';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import type { Broker } from '../broker.ts';
import type { ConsumePlan } from './consume-plan.ts';
import type { StartAt } from './ledger.ts';
import { DurableState } from './state.ts';

const ENDS_MAX = 5_000;
const ENDS_WAIT_MS = 2_000;
/** Later, a partition without an offset belongs to a group that was deleted, which starts at the present end. */
const ENDS_VALID_MS = 600_000;

interface FirstStart {
  readonly topics: string;
  /** The newest partition at that time. Later ones have higher ids, and are read from their beginning. */
  readonly partition: number;
  /** This and the next are absent from earlier releases. */
  readonly at?: number;
  /** Messages can arrive before a partition is opened and its offset committed. */
  readonly ends?: Readonly<Record<PartitionId, Offset>>;
}

/** Records the first start, unless it is known. */
export async function firstStartOf(broker: Broker, plan: ConsumePlan): Promise<FirstStart> {
  const state = new DurableState(broker, `plugin-start/${plan.group}`);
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
    ends[id] = (await broker.partition<'found'>(id, { type: 'find', at: 'end' })).offset;
  });
  await Promise.race([Promise.allSettled(finding), setTimeout(ENDS_WAIT_MS, undefined, { ref: false })]);
  return state.update<FirstStart>('start', (other) =>
    other?.topics === topics ? other : { topics, partition, at: brokerNow(), ends },
  );
}

export function startIn(id: PartitionId, { partition, at = 0, ends }: FirstStart): StartAt {
  if (id > partition) return 'begin';
  return brokerNow() - at < ENDS_VALID_MS ? (ends?.[id] ?? 'end') : 'end';
}
