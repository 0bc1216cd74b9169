/** Answers what depends on a topic, a queue or a group. */
import { componentsOf, consumesTopic } from '../../../src/model/components/components.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import { id, type TopicId } from '../../../src/model/ids.ts';
import type { Dependents } from '../../../src/model/operations/dependents.ts';
import { definitionOf } from '../../../src/model/queues/named-queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import type { Task } from '../../messaging/task.ts';
import { allTopics, handlerOf, type RequestContext, topicNamed } from '../request-context.ts';
import { Survey } from './survey.ts';

/** No topic has this id, so only subscriptions by name match it. */
const ABSENT = id<TopicId>(0);

export const dependentsCall = handlerOf(function* (context, request: RequestOf<'dependents'>) {
  const result = yield* (request.of === 'topic' ? ofTopic : ofConsumer)(context, request);
  return result.ok ? ok({ call: 'dependents', ...result.value }) : result;
});

function* ofTopic(context: RequestContext, request: RequestOf<'dependents'>): Task<Result<Dependents>> {
  const { name, mayBeAbsent, formerId } = request;
  // The readers of another topic that exists are not this caller's business.
  const absent = formerId === undefined || context.metadata.topic(formerId) ? ABSENT : formerId;
  const survey = new Survey(context);
  const topic = yield* topicNamed(context, name);
  if (topic.ok) {
    const partitions = yield* survey.measure([topic.value]);
    yield* survey.addTopics([topic.value], partitions);
    survey.noteHolders(topic.value, partitions);
  } else if (!mayBeAbsent || topic.fault.code !== 'UNKNOWN_TOPIC') return topic;
  else survey.add(...(yield* survey.backlogs([{ id: absent, name }], [], true)).dependents);
  return ok(survey.result());
}

/** A component depends on its group. Dead letters depend on their queue, and so do the schedules of a job queue. */
function* ofConsumer(context: RequestContext, { of, name }: RequestOf<'dependents'>): Task<Result<Dependents>> {
  const { metadata } = context;
  const survey = new Survey(context);
  const owner = componentsOf(metadata.documents).ownerOfGroup(name);
  if (owner !== undefined) {
    const all = yield* allTopics(context);
    if (!all.ok) return all;
    const read = all.value.filter(
      (topic) => consumesTopic(owner, topic.name) && survey.mayDescribe('topic', topic.name),
    );
    const { dependents } = yield* survey.backlogs(read, yield* survey.measure(read), true);
    const self = dependents.find((one) => one.kind === owner.kind && one.name === owner.name);
    survey.add(self ?? { kind: owner.kind, name: owner.name, unconsumed: 0 });
  }
  if (of === 'group') return ok(survey.result());

  const { jobs, deadLetterTopic = '' } = definitionOf(metadata.documents, name).settings;
  const visible = (topic: string): Topic[] =>
    survey.mayDescribe('topic', topic) ? [metadata.topic(topic) ?? []].flat() : [];
  if (jobs) yield* survey.addSchedules(visible(name));
  const letters = visible(deadLetterTopic);
  if (letters.length > 0) {
    const ofLetters = new Survey(context);
    yield* ofLetters.addTopics(letters);
    const { dependents, notes } = ofLetters.result();
    survey.add(...dependents.filter((one) => one.kind === 'dead letters' && one.name === name && one.unconsumed > 0));
    for (const note of notes) survey.note(note);
  }
  return ok(survey.result());
}
