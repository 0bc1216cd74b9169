/** Extends StateWorld with helpers for group coordinator requests. */
import type { CoordinatorResponse, GroupRequest } from '../../../../actors/coordinator/contract.ts';
import type { TopicPartitions as GroupPartitions } from '../../../../src/model/groups/group.ts';
import type { Topic } from '../../../../src/model/topics/topic.ts';
import type { ReplyOf, RequestOf } from '../../../../src/requests/request.ts';
import { smallBatch } from '../../batches.ts';
import { StateWorld, type StateWorldOptions } from '../state-world.ts';

export const GROUP = 'billing';
export type Beat = Partial<RequestOf<'heartbeat'>> & { readonly member: string; readonly epoch: number };

export const beatOf = ({ group = GROUP, waitMs = 0, ...rest }: Beat): RequestOf<'heartbeat'> => ({
  call: 'heartbeat',
  group,
  waitMs,
  ...rest,
});
export const joining = (member: string, rest: Partial<RequestOf<'heartbeat'>> = {}): RequestOf<'heartbeat'> =>
  beatOf({ member, epoch: 0, topics: ['orders'], sessionMs: 6_000, ...rest });

export function codeOf(response: CoordinatorResponse | undefined): string | undefined {
  return response?.type === 'refused' ? response.fault.code : undefined;
}
export function replyOf<R>(response: CoordinatorResponse | undefined): R {
  if (response?.type !== 'answered') throw new Error(`expected a successful response, got ${JSON.stringify(response)}`);
  return response.reply as R;
}

export class GroupWorld extends StateWorld {
  call<R>(ask: GroupRequest & { readonly group: string }): R {
    return replyOf(this.asker.call(ask));
  }
  code(ask: GroupRequest & { readonly group: string }): string | undefined {
    return codeOf(this.asker.call(ask));
  }
  beat(beat: Beat): ReplyOf<'heartbeat'> {
    return this.call(beatOf(beat));
  }
  topic(name: string, partitions: number): Topic {
    const message = { type: 'create', name, partitions, settings: {}, onDemand: false } as const;
    return this.asker.ask('catalog', message)?.topic as Topic;
  }
  /** Fills a partition with batches of `records`. */
  fill(topic: Topic, partition: number, batches: number, records: number): void {
    const request = { type: 'append', acks: 'all' } as const;
    for (let n = 0; n < batches; n++)
      this.asker.ask(`partition/${topic.partitions[partition]}`, { ...request, bytes: smallBatch(records) });
  }
  override restart(options: StateWorldOptions = {}): GroupWorld {
    return new GroupWorld({ drawn: this.world.drawn, ...options }, this.logs);
  }
}

export const world = (shards = 1, partitions = 4): { world: GroupWorld; topic: Topic } => {
  const made = new GroupWorld({ shards });
  return { world: made, topic: made.topic('orders', partitions) };
};
export const partitionsOf = (places: readonly GroupPartitions[] | undefined): number[] | undefined =>
  places?.flatMap(({ partitions }) => partitions);
export const owned = (topic: Topic, ...partitions: number[]): GroupPartitions[] => [
  { topic: topic.id, partitions: partitions as never },
];
