/** The fake node's group coordinator. It runs the real state machine, so client protocol violations fail the tests. */
import { expel, handleHeartbeat, refreshGroup } from '../../../src/core/group/consumer/heartbeat.ts';
import { Groups, Topics } from '../../../src/core/group/groups.ts';
import { commit } from '../../../src/core/group/offsets/offsets.ts';
import { partitionKey, toTopicPartitions } from '../../../src/core/group/partition-sets.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Reply, Request, RequestOf } from '../../../src/requests/request.ts';

export class FakeGroups {
  readonly #groups = new Groups();
  readonly #topics = new Topics();

  learn(topic: Topic): void {
    this.#topics.put({ id: topic.id, name: topic.name, partitions: topic.partitions.length });
    for (const group of this.#groups.all()) this.#apply(refreshGroup(this.#groups, this.#topics, group.name));
  }

  /** Notifies the groups that a topic was deleted. */
  forget(topic: Topic['id']): void {
    this.#topics.drop(topic);
    for (const group of this.#groups.all()) this.#apply(refreshGroup(this.#groups, this.#topics, group.name));
  }

  carryOut(request: Request): Reply | undefined {
    if (request.call === 'heartbeat') return this.#heartbeat(request);
    if (request.call === 'commit') return this.#commit(request);
    return request.call === 'committed' ? this.#committed(request) : undefined;
  }

  /** Removes a member as if its session had expired. */
  expel(group: string, member: string): void {
    const found = this.#groups.get(group);
    if (found !== undefined) this.#apply(expel(this.#groups, this.#topics, found, [member]));
  }

  members(group: string): string[] {
    return [...(this.#groups.get(group)?.members.keys() ?? [])];
  }

  committed(group: string, topic: Topic, partition: number): number {
    return this.#groups.get(group)?.offsets.get(partitionKey(topic.id, partition))?.offset ?? -1;
  }

  #heartbeat(request: RequestOf<'heartbeat'>): Reply {
    const refusal = this.#apply(handleHeartbeat(this.#groups, this.#topics, request, { client: 'test', host: '' }));
    if (refusal !== null) return { call: 'refused', fault: refusal };
    const member = this.#groups.get(request.group)?.members.get(request.member);
    const base = { call: 'heartbeat', member: request.member, heartbeatMs: 1_000 } as const;
    if (member === undefined || request.epoch < 0) return { ...base, epoch: request.epoch };
    return { ...base, epoch: member.epoch, assignment: toTopicPartitions(member.assigned) };
  }

  #commit(request: RequestOf<'commit'>): Reply {
    const decision = commit(this.#groups, this.#topics, request, 0);
    if (!decision.ok) return { call: 'refused', fault: decision.fault };
    if (decision.value.record !== null) this.#groups.apply(decision.value.record);
    return { call: 'commit', parts: decision.value.parts };
  }

  #committed({ group, places = [] }: RequestOf<'committed'>): Reply {
    const offsets = this.#groups.get(group)?.offsets;
    const parts = places.map(({ topic, partition }) => {
      const entry = offsets?.get(partitionKey(topic, partition));
      return { topic, partition, offset: entry?.offset ?? -1, metadata: entry?.metadata ?? '' };
    });
    return { call: 'committed', parts };
  }

  #apply(steps: ReturnType<typeof handleHeartbeat>): Fault | null {
    for (;;) {
      const step = steps.next();
      if (step.done === true) return step.value;
      this.#groups.apply(step.value);
    }
  }
}
