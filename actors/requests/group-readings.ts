/** Measures the lag of many groups for monitoring. Unlike `describeGroup`, it asks the queue coordinators only once. */

import { appendTo } from '../../src/base/collections.ts';
import { componentsOf } from '../../src/model/components/components.ts';
import type { GroupSummary } from '../../src/model/groups/group.ts';
import { lagByTopic } from '../../src/requests/group-lag.ts';
import type { GroupReading } from '../../src/requests/monitoring.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { groupCall } from './groups.ts';
import type { RequestContext } from './request-context.ts';
import { listPopQueues } from './rocketmq-members.ts';

/** Measuring a group costs a request per partition. Groups with members come first. */
const GROUPS_MAX = 2_000;

type Popped = NonNullable<RequestOf<'describeGroup'>['popped']>[number];

/** Measures one group at a time, because each may have very many partitions. */
export class GroupReadings {
  /** Those that have not been measured yet have no `topics`. */
  readonly all: GroupReading[];
  readonly #context: RequestContext;
  readonly #popped = new Map<string, Popped[]>();
  #end: number;

  constructor(context: RequestContext, groups: readonly GroupSummary[]) {
    this.#context = context;
    this.all = groups.map((summary) => ({ ...summary, topics: null }));
    this.all.sort((a, b) => Math.sign(b.members) - Math.sign(a.members));
    this.#end = Math.min(groups.length, GROUPS_MAX);
  }

  measure(done: () => void): void {
    if (this.#end === 0) done();
    else
      listPopQueues(this.#context, undefined, (queues) => {
        for (const { queue, start } of queues.ok ? queues.value : []) {
          appendTo(this.#popped, queue.name, { topic: queue.topic, partition: queue.partition, start });
        }
        this.#measureFrom(0, done);
      });
  }

  /** The measurement ends with the group that is in progress. */
  cancel(): void {
    this.#end = 0;
  }

  #measureFrom(index: number, done: () => void): void {
    if (index >= this.#end) {
      done();
      return;
    }
    const reading = this.all[index] as GroupReading;
    const { group, members } = reading;
    const popped = this.#popped.get(group);
    groupCall(this.#context, { call: 'describeGroup', group, ...(popped && { popped }) }, (reply) => {
      if (reply?.call === 'describeGroup')
        this.all[index] = {
          ...reading,
          topics: lagByTopic(reply),
          isAbandoned: members === 0 && this.#hasLostOwner(group),
        };
      // The group coordinator does not know a RocketMQ group until it has offsets.
      else if (reply?.call === 'refused' && reply.fault.code === 'UNKNOWN_GROUP' && members > 0)
        this.all[index] = { ...reading, topics: [] };
      this.#measureFrom(index + 1, done);
    });
  }

  #hasLostOwner(group: string): boolean {
    const components = componentsOf(this.#context.metadata.documents);
    return components.ownerOfGroup(group) === undefined && components.declaredFor(group)?.isRemoved === true;
  }
}
