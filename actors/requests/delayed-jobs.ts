/**
 * A client of 0.3.0 counts and lists delayed jobs by asking the schedulers. For such a client, the jobs that wait in a
 * queue are added to the schedulers' responses, in partition 0 of the queue's topic.
 */
import { DEFERRED_START } from '../../src/core/delivery/deferred.ts';
import { BatchBuilder } from '../../src/model/batch-builder.ts';
import { shortCrc32c } from '../../src/model/crc.ts';
import type { PartitionIndex } from '../../src/model/ids.ts';
import { definitionOf } from '../../src/model/named-queue.ts';
import type { CountScheduledReply, ListScheduledRequest } from '../../src/requests/scheduling.ts';
import { queueCall } from './queues.ts';
import { type Done, NO_HOLDS, type RequestContext } from './request-context.ts';

const HOME = 0 as PartitionIndex;

export function countWithJobs(context: RequestContext, counts: CountScheduledReply, done: Done): void {
  queueCall(context, { call: 'listQueues' }, (reply) => {
    const parts = [...counts.parts];
    for (const { queue, scheduled = 0 } of reply?.call === 'listQueues' ? reply.queues : []) {
      const topic = scheduled > 0 ? context.metadata.topic(queue.name)?.id : undefined;
      if (topic === undefined) continue;
      const at = parts.findIndex((part) => part.topic === topic && part.partition === HOME);
      const messages = scheduled + (parts[at]?.messages ?? 0);
      // The earliest due time is unknown. Clients use it only as a lower bound.
      parts[at < 0 ? parts.length : at] = { topic, partition: HOME, messages, deliverAt: 0 };
    }
    done({ ...counts, parts }, NO_HOLDS);
  });
}

/** The queue's jobs follow those of the scheduler. The id in their handles is their position, which no scheduler's id reaches. */
export function listWithJobs(
  context: RequestContext,
  { topic, partition, after, countMax }: ListScheduledRequest,
  listScheduled: (then: Done) => void,
  done: Done,
): void {
  const name = context.metadata.topic(topic)?.name ?? '';
  const hasJobs = partition === HOME && countMax > 0 && definitionOf(context.metadata.documents, name).settings.jobs;
  const browse = (from: number): void =>
    queueCall(
      context,
      { call: 'browseQueue', queue: { name }, state: 'delayed', from, messagesMax: countMax },
      (page) => {
        if (page?.call !== 'browseQueue') return done(page, NO_HOLDS);
        const handles = page.messages.map(({ until, position }) => ({
          topic,
          partition,
          deliverAt: until,
          id: position,
        }));
        const builder = new BatchBuilder(0);
        for (const { key, value, headers } of page.messages) builder.add(0, key, value, headers);
        const batch =
          handles.length === 0
            ? new Uint8Array(0)
            : builder.finish((bytes, seed = 0) => shortCrc32c(bytes, 0, bytes.length, seed) >>> 0);
        done({ call: 'listScheduled', total: handles.length, handles, batch }, NO_HOLDS);
      },
    );
  if (hasJobs && after !== undefined && after.id >= DEFERRED_START) browse(after.id + 1);
  else
    listScheduled((reply, holds) =>
      hasJobs && reply?.call === 'listScheduled' && reply.handles.length === 0 ? browse(0) : done(reply, holds),
    );
}
