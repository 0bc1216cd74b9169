/** The calls that delete a topic or its records, at once or by a shorter retention. */

import { isKeepable } from '../../../src/core/catalog/kept-topics.ts';
import { canKeep } from '../../../src/core/catalog/shortened-topics.ts';
import { mayBeOwned } from '../../../src/model/components/components.ts';
import { failed, ok, type Result } from '../../../src/model/faults.ts';
import { supports } from '../../../src/model/features.ts';
import { id, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import { droppedFor, handlesMessages, NO_ANSWER, type OffsetSpan } from '../../../src/model/operations/dependents.ts';
import { type Impact, seenAt } from '../../../src/model/operations/impact.ts';
import { EMPTY_ACTION, type RetentionUndo } from '../../../src/model/operations/undo.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import type { Task } from '../../messaging/task.ts';
import { SPARED_PARTITIONS } from '../../undo-keeper/contract.ts';
import { alterDefaults, changeTopic } from '../catalog.ts';
import { ofAlteration, ofDefaults, ofDeletion, ofSettings } from '../dependents/previews.ts';
import { lengthOf, type Measured, Survey } from '../dependents/survey.ts';
import { deleteRecords } from '../partitions.ts';
import { catalogStep, handle, handlerOf, type RequestContext, topicNamed } from '../request-context.ts';
import { alterSettings } from '../settings.ts';
import { keepMsOf } from '../undo/kind.ts';
import { lackOf, type NodeRoom } from '../undo/room.ts';
import { type Counted, type Destructions, FINAL } from './sequence.ts';

type Emptying = RequestOf<'emptyTopic'>;

const LATER_MESSAGES = 'Messages that arrive later, also delayed ones, are kept.';

export const TOPICS = {
  deleteTopic: {
    check: changeTopic,
    *count(context, { name }) {
      const topic = yield* topicNamed(context, name);
      if (!topic.ok) return topic;
      const counted = yield* ofDeletion(context, [topic.value]);
      const impact = counted.ok && counted.value.impact;
      if (!impact || impact.deleted === 0 || keepMsOf(context) === 0 || keepable(context, name)) return counted;
      return ok({ impact: { ...impact, notes: [...impact.notes, FINAL] } });
    },
    keeps: 'always',
    obstacle(context, request, rooms) {
      const isWide = (keepable(context, request.name)?.partitions.length ?? 0) > SPARED_PARTITIONS;
      return lackOfDisk(context, request, rooms) ?? (isWide ? lackOf('memory', rooms) : null);
    },
    apply: changeTopic,
  },
  alterTopic: { check: changeTopic, count: ofAlteration, keeps: 'always', obstacle: lackOfDisk, apply: changeTopic },
  alterSettings: { check: alterSettings, count: ofSettings, keeps: 'always', apply: alterSettings },
  alterDefaults: { check: alterDefaults, count: ofDefaults, keeps: 'always', apply: alterDefaults },
  emptyTopic: { check: handlerOf(checkEmptying), keeps: 'always', obstacle: lackOfDisk, apply: handlerOf(empty) },
  // Kafka Streams trims its own topics all the time, so nothing is kept.
  deleteRecords: { check: deleteRecords, count: countTrimming, keeps: 'never', apply: deleteRecords },
} satisfies Destructions;

/** Undefined for a topic whose own settings make its deletion final. */
function keepable({ metadata }: RequestContext, name: string): Topic | undefined {
  const topic = metadata.topic(name);
  return topic && isKeepable(metadata.topic, topic) ? topic : undefined;
}

function lackOfDisk(context: RequestContext, { name }: { readonly name: string }, rooms: readonly NodeRoom[]) {
  return keepable(context, name) ? lackOf('disk space', rooms) : null;
}

/** A real request is counted only to find a protected queue that needs the records. */
function* countTrimming(context: RequestContext, request: RequestOf<'deleteRecords'>): Counted<'deleteRecords'> {
  const survey = new Survey(context);
  const topics = [...new Set(request.parts.flatMap(({ topic }) => context.metadata.topic(topic) ?? []))];
  if (!request.validateOnly && !topics.some((topic) => survey.mayFeedProtected(topic))) return ok({});
  const before = new Map(request.parts.map((part) => [`${part.topic}/${part.partition}`, part.before]));
  const spans = (yield* survey.measure(topics)).map((span) =>
    upTo(span, before.get(`${span.topic}/${span.partition}`) ?? 0),
  );
  return yield* lossOf(survey, topics, spans);
}

const upTo = (span: Measured, offset: number): Measured => ({
  ...span,
  before: Math.max(span.begin, Math.min(span.end, offset)),
});

function* lossOf(survey: Survey, topics: Topic[], spans: readonly OffsetSpan[]): Task<Result<{ impact: Impact }>> {
  survey.add(...(yield* survey.consumers(topics, spans, false)));
  const { dependents, notes } = survey.result();
  const effects = dependents.filter((one) => handlesMessages(one) || one.kind === 'dead letters').map(droppedFor);
  return survey.unlessProtected({ deleted: lengthOf(spans), effects, notes });
}

/** Deletes the records before these offsets for good. Offset 0 changes nothing, but meets the same refusals. */
function* trim(context: RequestContext, topic: Topic, offsets: readonly number[]): Task<Result<ReplyOf<'emptyTopic'>>> {
  const parts = offsets.map((at, index) => ({
    topic: topic.id,
    partition: id<PartitionIndex>(index),
    before: id<Offset>(at),
  }));
  const trimmed = yield* handle(context, deleteRecords, { call: 'deleteRecords', parts });
  const [fault] = trimmed.ok
    ? trimmed.value.parts.flatMap((part) => ('fault' in part ? part.fault : []))
    : [trimmed.fault];
  return fault === undefined ? ok({ call: 'emptyTopic' }) : { ok: false, fault };
}

/** Finds the records that an emptying takes, which are those that its dry run has seen, or else all. */
function* planEmptying(context: RequestContext, { name, seen }: Emptying) {
  const found = yield* topicNamed(context, name);
  if (!found.ok) return found;
  const topic = found.value;
  const isKept = keepMsOf(context) > 0 && canKeep((other) => context.metadata.topic(other), topic, topic.settings);
  if (isKept && !supports(context.metadata.cluster, 'safeDefaults'))
    return failed('INVALID_REQUEST', 'emptying a topic could not be undone yet; upgrade all nodes first');
  const trimmed = yield* trim(context, topic, new Array(topic.partitions.length).fill(0));
  if (!trimmed.ok) return trimmed;
  // The partitions guard only a running component's state. A deletion is also refused for its inbox and its retries.
  const removal = mayBeOwned(name) && (yield* catalogStep(context, { type: 'remove', name, validateOnly: true }));
  if (removal && !removal.ok) return removal;

  const survey = new Survey(context);
  const spans = (yield* survey.measure([topic])).map((span) => upTo(span, seenAt(seen, `end.${span.log}`) ?? span.end));
  const loss = yield* lossOf(survey, [topic], spans);
  if (!loss.ok) return loss;
  const { effects, notes, deleted } = loss.value.impact;
  if (notes.some((note) => note.includes(NO_ANSWER))) return failed('UNAVAILABLE', notes.join(' '));
  const impact = { deleted, effects, notes: [...notes, ...(isKept ? [] : [FINAL]), LATER_MESSAGES] };
  return ok({ topic, spans, isKept, reply: { call: 'emptyTopic', impact } as const });
}

function* checkEmptying(context: RequestContext, request: Emptying): Task<Result<ReplyOf<'emptyTopic'>>> {
  const plan = yield* planEmptying(context, request);
  if (!plan.ok) return plan;
  return ok({ ...plan.value.reply, seen: plan.value.spans.map(({ log, before }) => `end.${log}=${before}`).join('&') });
}

/** The records are kept by hiding them, like those of a shortened retention. */
function* empty(context: RequestContext, request: Emptying): Task<Result<ReplyOf<'emptyTopic'>>> {
  const plan = yield* planEmptying(context, request);
  if (!plan.ok) return plan;
  const { topic, spans, isKept, reply } = plan.value;
  const { deleted, effects } = reply.impact;
  if (deleted === 0) return ok(reply);
  const ends = spans.map(({ before }) => before);
  const user = context.principal?.()?.user;
  const entry: RetentionUndo = {
    kind: 'retention',
    id: request.undo ?? '',
    action: EMPTY_ACTION,
    subject: topic.name,
    topic: topic.id,
    at: context.now(),
    ...(user !== undefined && { user }),
    messages: deleted,
    bytes: spans.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    dropped: effects.filter(({ dropped }) => dropped > 0),
  };
  const emptied = yield* isKept && request.undo !== undefined
    ? catalogStep(context, { type: 'empty', entry, starts: [spans.map(({ begin }) => begin), ends] })
    : trim(context, topic, ends);
  return emptied.ok ? ok(reply) : emptied;
}
