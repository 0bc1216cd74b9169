/** Asks the object store's indexes what a retention would delete from a topic's tier or archive. */

import type { Context } from '../../../runtime/actor.ts';
import { failed, ok, type Result } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { NO_ANSWER } from '../../../src/model/operations/dependents.ts';
import { type Impact, NO_IMPACT, noting } from '../../../src/model/operations/impact.ts';
import { messagesText } from '../../../src/model/operations/impact-text.ts';
import { archiveRetentionOf } from '../../../src/model/topics/archive.ts';
import {
  parseHead,
  REMOTE_NAMESPACES,
  type RemoteHead,
  type RemoteKind,
  type Retention,
} from '../../../src/model/topics/remote.ts';
import type { Topic, TopicSettings } from '../../../src/model/topics/topic.ts';
import { archiveLosses } from '../../../src/model/topics/topic-losses.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import { runTask, type Task, wait } from '../../messaging/task.ts';
import { type RequestContext, untilFault } from '../request-context.ts';
import type { Measured } from './survey.ts';

/** A store that hangs must not hold up a change of settings. */
const ANSWER_MS_MAX = 5_000;

/** Returns the number of offsets, including those that an undo could still bring back. */
export function* remoteExpiry(
  { actor, metadata: { documents }, remote }: RequestContext,
  partitions: readonly PartitionId[],
  kind: RemoteKind,
  retention: Retention,
): Task<Result<number>> {
  const heads = partitions.flatMap((log) => documents.get(REMOTE_NAMESPACES[kind], String(log)) ?? []).map(parseHead);
  if (heads.length === 0) return ok(0);
  if (remote === undefined) return failed('STORAGE_FAILED', 'this node has no remote.url');
  const count = (head: RemoteHead): Task<Result<number>> =>
    wait((then) =>
      (actor as Context<Continuation>).when<Result<unknown>>(
        (done) => remote.call({ type: 'expiry', head, retention }, done),
        (result) => resume(() => then(result as Result<number>)),
      ),
    );
  const counts = yield* wait<Result<number[]>>((then) => {
    let isAnswered = false;
    const answer = (result: Result<number[]>): void => {
      if (isAnswered) return;
      isAnswered = true;
      then(result);
    };
    actor.alarm(actor.monotonic() + ANSWER_MS_MAX, () => answer(failed('TIMED_OUT', `the store ${NO_ANSWER}`)));
    runTask(untilFault(heads.map(count)), answer);
  });
  return counts.ok ? ok(counts.value.reduce((sum, one) => sum + one, 0)) : counts;
}

/** Counts what a shorter retention deletes from the archive. A mirror's copy has an archive of its own. */
export function* ofArchiveRetention(context: RequestContext, topic: Topic, after: TopicSettings): Task<Impact> {
  if (archiveLosses(topic.settings, after).length === 0) return NO_IMPACT;
  const expired = yield* remoteExpiry(context, topic.partitions, 'archive', archiveRetentionOf(after));
  if (!expired.ok) return noting(`The object store ${NO_ANSWER}, so the archived messages are not counted.`);
  const note = `The archive loses ${messagesText(expired.value)} at once, which no undo brings back.`;
  return expired.value === 0 ? NO_IMPACT : { ...noting(note), deleted: expired.value };
}

/** Adds what the settings would delete of the records that only the tier has, if the store answers. */
export function* withTierExpiry(context: RequestContext, part: Measured, settings: TopicSettings): Task<Measured> {
  if (!part.expiry?.isRemoteUnknown) return part;
  const expired = yield* remoteExpiry(context, [part.log], 'tier', settings);
  const document = context.metadata.documents.get(REMOTE_NAMESPACES.tier, String(part.log));
  if (!expired.ok || document === undefined) return part;
  const segmentEnds = [parseHead(document).begin + expired.value];
  return { ...part, expiry: { ...part.expiry, segmentEnds, isRemoteUnknown: false } };
}
