/** Takes a shortened retention back, and finds the consumers that have skipped records meanwhile. */

import { shellWord } from '../../../src/base/printable.ts';
import { CLUSTER } from '../../../src/model/access/access.ts';
import { ok } from '../../../src/model/faults.ts';
import { supports } from '../../../src/model/features.ts';
import { type Dependent, droppedFor, type OffsetSpan } from '../../../src/model/operations/dependents.ts';
import type { Effect } from '../../../src/model/operations/impact.ts';
import { consumerText, messagesText } from '../../../src/model/operations/impact-text.ts';
import { EMPTY_ACTION, type RetentionUndo } from '../../../src/model/operations/undo.ts';
import { definitionOf } from '../../../src/model/queues/named-queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { lengthOf, Survey } from '../dependents/survey.ts';
import { allTopics, catalogStep, type RequestContext } from '../request-context.ts';
import type { UndoKind } from './kind.ts';

/** For more topics, the commands that rewind consumers are not listed. */
const COMMAND_TOPICS_MAX = 20;
const REFILLED = 'Queues and sessions get back the messages that they had not finished.';

type Named = Pick<Dependent, 'kind' | 'name'>;
const isSame = (one: Named, other: Named): boolean => one.kind === other.kind && one.name === other.name;

/** Queue coordinators set the unfinished messages of hidden records aside, and return them by themselves. */
const isRefilled = ({ metadata }: RequestContext, { kind }: Named): boolean =>
  ['queue', 'dead letters', 'amqp queue', 'mqtt session'].includes(kind) && supports(metadata.cluster, 'safeDefaults');

export const RETENTION_KIND: UndoKind<RetentionUndo> = {
  refusal({ security, principal, metadata }, { topic, subject, action }) {
    const user = principal?.();
    if (user === undefined) return null;
    if (topic === undefined)
      return security.authorize(user, 'alterConfigs', CLUSTER) ?? security.authorize(user, 'alter', CLUSTER);
    const resource = { type: 'topic', name: metadata.topic(topic)?.name ?? subject } as const;
    return (
      security.authorize(user, action === EMPTY_ACTION ? 'delete' : 'alterConfigs', resource) ??
      security.authorize(user, 'read', resource)
    );
  },

  *apply(context, entry, validateOnly) {
    const all = yield* allTopics(context);
    if (!all.ok) return all;
    const topics = all.value.filter(({ shortened }) => shortened?.some(({ undo }) => undo === entry.id));
    const survey = new Survey(context);
    const starts = new Map((validateOnly ? [] : yield* survey.measure(topics)).map(({ log, begin }) => [log, begin]));
    const undone = yield* catalogStep(context, { type: 'undoRetention', id: entry.id, validateOnly });
    if (!undone.ok) return undone;
    if (validateOnly)
      return ok({ deleted: 0, effects: [], notes: [`About ${messagesText(entry.messages)} can be read again.`] });
    const spans = (yield* survey.measure(topics))
      .map((span) => ({ ...span, before: starts.get(span.log) ?? span.begin }))
      .filter(({ begin, before }) => before > begin);
    survey.note(`${messagesText(lengthOf(spans))} can be read again.`);
    const effects = yield* skippedBy(context, survey, entry, topics, spans);
    if (lengthOf(spans) > entry.messages) yield* noteLaterExpiry(context, survey, entry, topics, spans, effects);
    return ok({ deleted: 0, effects, notes: survey.result().notes });
  },
};

/** A consumer has skipped the records that it lacked at the change, and no longer waits for. */
function* skippedBy(
  context: RequestContext,
  survey: Survey,
  entry: RetentionUndo,
  all: readonly Topic[],
  spans: readonly OffsetSpan[],
): Task<Effect[]> {
  const topics = all.filter(({ id }) => spans.some(({ topic }) => topic === id));
  if (topics.length === 0) return [];
  // The queue coordinators respond once they have begun to return the messages.
  const waiting = yield* survey.consumers(topics, spans, false);
  if (entry.dropped.some((one) => isRefilled(context, one))) survey.note(REFILLED);
  const isNamed = (consumer: Dependent): boolean => entry.dropped.some((one) => isSame(one, consumer));
  const skipped = entry.dropped.flatMap(({ dropped, repeated: _, ...consumer }): Dependent[] => {
    const own = waiting.filter(
      (one) => one.kind === consumer.kind && (one.name === consumer.name || (consumer.name === '' && !isNamed(one))),
    );
    const unconsumed = own.reduce((left, one) => left - one.unconsumed, dropped);
    return unconsumed > 0 && !isRefilled(context, consumer) ? [{ ...consumer, unconsumed }] : [];
  });
  const shown = survey.shown(skipped);
  for (const consumer of shown) survey.note(yield* adviceFor(context, survey, consumer, topics, spans));
  return shown.map(droppedFor);
}

/** Nothing records whether a running consumer got a record before it expired, so all that have moved past one are named. */
function* noteLaterExpiry(
  context: RequestContext,
  survey: Survey,
  entry: RetentionUndo,
  all: readonly Topic[],
  spans: readonly OffsetSpan[],
  named: readonly Effect[],
): Task {
  survey.note('More messages expired after the change, possibly before a running consumer got them.');
  const topics = all.filter(({ id }) => spans.some(({ topic }) => topic === id));
  if (topics.length > COMMAND_TOPICS_MAX) return;
  for (const topic of topics) {
    const own = spans.filter((span) => span.topic === topic.id);
    const later = Math.min(lengthOf(own), lengthOf(spans) - entry.messages);
    for (const consumer of survey.shown((yield* survey.backlogs([topic], own, true)).dependents)) {
      if (consumer.unconsumed >= later || named.some((one) => isSame(one, consumer))) continue;
      if (isRefilled(context, consumer)) continue;
      const command = rewindCommand(context, consumer, topic);
      const way = command === null ? 'They can be read from the topic.' : `To be sure, run ${command}.`;
      survey.note(`Of those, ${consumerText(consumer)} may have skipped some. ${way}`);
    }
  }
}

function* adviceFor(
  context: RequestContext,
  survey: Survey,
  consumer: Dependent,
  topics: readonly Topic[],
  spans: readonly OffsetSpan[],
): Task<string> {
  const skipped = `Meanwhile, ${consumerText(consumer)} skipped ${messagesText(consumer.unconsumed)}.`;
  const commands: string[] = [];
  for (const topic of topics.length > COMMAND_TOPICS_MAX ? [] : topics) {
    const command = rewindCommand(context, consumer, topic);
    if (command === null) break;
    const own = spans.filter((span) => span.topic === topic.id);
    const { dependents } = yield* survey.backlogs([topic], own, true);
    if (dependents.some((one) => isSame(one, consumer))) commands.push(command);
  }
  return commands.length === 0
    ? `${skipped} They can be read from the topic.`
    : `${skipped} To get them, and the others again, run ${commands.join(' and ')}.`;
}

/** Null for a consumer that has no offsets to rewind. A time would move it forward in the partitions in which it is behind. */
function rewindCommand({ metadata }: RequestContext, { kind, name }: Dependent, topic: Topic): string | null {
  if (name === '') return null;
  if (kind === 'connector') return `"callboard connector replay ${name} --topic ${topic.name} --from beginning"`;
  const hasOffsets =
    kind === 'group' || (kind === 'queue' && definitionOf(metadata.documents, name).kind === 'partition');
  return hasOffsets ? `"callboard ${kind} reset ${shellWord(name)} --topic ${topic.name} --to beginning"` : null;
}
