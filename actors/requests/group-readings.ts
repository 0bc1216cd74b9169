/** Measures the lag of many groups for monitoring. Unlike `describeGroup`, it asks the queue coordinators only once. */

import { groupBy } from '../../src/base/collections.ts';
import { componentsOf } from '../../src/model/components/components.ts';
import type { Result } from '../../src/model/faults.ts';
import type { GroupSummary } from '../../src/model/groups/group.ts';
import { lagByTopic } from '../../src/requests/group-lag.ts';
import type { GroupReading } from '../../src/requests/monitoring.ts';
import { runTask, type Task, wait } from '../messaging/task.ts';
import { groupCall } from './groups.ts';
import { handle, type RequestContext } from './request-context.ts';
import { listPopQueues, type PopQueue } from './rocketmq-members.ts';

/** Measuring a group costs a request per partition. Groups with members come first. */
const GROUPS_MAX = 2_000;

/** Measures one group at a time, because each may have very many partitions. */
export class GroupReadings {
  /** Those that have not been measured yet have no `topics`. */
  readonly all: GroupReading[];
  readonly #context: RequestContext;
  #end: number;

  constructor(context: RequestContext, groups: readonly GroupSummary[]) {
    this.#context = context;
    this.all = groups.map((summary) => ({ ...summary, topics: null }));
    this.all.sort((a, b) => Math.sign(b.members) - Math.sign(a.members));
    this.#end = Math.min(groups.length, GROUPS_MAX);
  }

  measure(done: () => void): void {
    if (this.#end === 0) done();
    else runTask(this.#measureAll(), done);
  }

  /** The measurement ends with the group that is in progress. */
  cancel(): void {
    this.#end = 0;
  }

  *#measureAll(): Task {
    const queues = yield* wait<Result<PopQueue[]>>((resume) => listPopQueues(this.#context, undefined, resume));
    const popQueues = groupBy(queues.ok ? queues.value : [], ({ queue }) => queue.name);
    for (let index = 0; index < this.#end; index++) {
      const reading = this.all[index] as GroupReading;
      const { group, members } = reading;
      const popped = popQueues
        .get(group)
        ?.map(({ queue: { topic, partition }, start }) => ({ topic, partition, start }));
      const reply = yield* handle(this.#context, groupCall, {
        call: 'describeGroup',
        group,
        ...(popped && { popped }),
      });
      const isAbandoned = members === 0 && this.#hasLostOwner(group);
      if (reply.ok) this.all[index] = { ...reading, topics: lagByTopic(reply.value), isAbandoned };
      // The group coordinator does not know a RocketMQ group until it has offsets.
      else if (reply.fault.code === 'UNKNOWN_GROUP' && members > 0) this.all[index] = { ...reading, topics: [] };
    }
  }

  #hasLostOwner(group: string): boolean {
    const components = componentsOf(this.#context.metadata.documents);
    return components.ownerOfGroup(group) === undefined && components.declaredFor(group)?.isRemoved === true;
  }
}
