/**
 * DeleteTopics: deletes topics by name or id. A topic that appears twice, in either form, gets a single error entry.
 */
import { failed, ok, type Result } from '../../../model/faults.ts';
import type { Topic } from '../../../model/topic.ts';
import { resultOf, type Serving } from '../asking.ts';
import { type DeleteTopicsResponse, deleteTopics } from '../calls/delete-topics.ts';
import { NO_UUID } from '../codec/reader.ts';
import { errorOf, errors } from '../faults.ts';
import { firsts, namedTwice } from '../repeated-names.ts';
import { type Peer, service } from '../service.ts';

type Answer = DeleteTopicsResponse['responses'][number];
interface Asked {
  readonly name: string | null;
  readonly topicId: string;
}

export const serveDeleteTopics = service(deleteTopics, function* (request, peer) {
  const all: readonly Asked[] = [...request.topicNames.map((name) => ({ name, topicId: NO_UUID })), ...request.topics];
  const names = yield* namesOf(all, peer);
  const nameOf = (one: Asked): Result<string> =>
    names.get(one) ?? failed('INTERNAL', 'topic lookup returned no result');
  const meant = (one: Asked): string => {
    const name = nameOf(one);
    return name.ok ? name.value : `#${one.topicId}`;
  };
  const twice = namedTwice(all.map(meant));
  const plans = firsts(all, meant).map((one) => plan(one, nameOf(one), twice.has(meant(one)), peer));
  const known = plans.flatMap(({ name }) => (name === undefined ? [] : [name]));
  const replies = known.length === 0 ? [] : yield known.map((name) => ({ call: 'deleteTopic', name }));
  let next = 0;
  const responses = plans.map(({ asked, name, wrong }) =>
    name === undefined ? wrong : answer(asked, name, resultOf<'deleteTopic'>('deleteTopic', replies[next++]), peer),
  );
  return { responses };
});

/** The name of the topic to delete, or the error response. */
type Plan = { readonly asked: Asked } & (
  | { readonly name: string; readonly wrong?: never }
  | { readonly name?: never; readonly wrong: Answer }
);

function plan(asked: Asked, name: Result<string>, isTwice: boolean, { topics }: Peer): Plan {
  const wrong = (code: number, message: string): Plan => ({ asked, wrong: refused(asked, code, message) });
  if (asked.name !== null && asked.topicId !== NO_UUID)
    return wrong(errors.INVALID_REQUEST, 'specify a topic name or a topic id, not both');
  if (asked.name === null && asked.topicId === NO_UUID)
    return wrong(errors.INVALID_REQUEST, 'a topic name or a topic id is required');
  if (isTwice) return wrong(errors.INVALID_REQUEST, 'duplicate topic in the request');
  if (name.ok) return { asked, name: name.value };
  return wrong(topics.errorOf(name.fault, { name: '', id: asked.topicId }, true), name.fault.message);
}

function answer(asked: Asked, name: string, deleted: Result<{ readonly topic: Topic }>, { topics }: Peer): Answer {
  if (!deleted.ok) return refused(asked, errorOf(deleted.fault.code), deleted.fault.message);
  topics.forget(name);
  return { name, topicId: topics.ids.digitsOf(deleted.value.topic.id), errorCode: errors.NONE };
}

function refused({ name, topicId }: Asked, errorCode: number, errorMessage: string): Answer {
  return { name, topicId, errorCode, errorMessage };
}

/** Resolves each entry to a topic name. */
function* namesOf(asked: readonly Asked[], { topics }: Peer): Serving<ReadonlyMap<Asked, Result<string>>> {
  const numbered = asked.filter(({ name }) => name === null);
  const found = yield* topics.byDigits(numbered.map(({ topicId }) => topicId));
  const named = asked.flatMap((one) => (one.name === null ? [] : [[one, ok(one.name)] as const]));
  const names = found.map(
    (topic, index) => [numbered[index] as Asked, topic.ok ? ok(topic.value.name) : topic] as const,
  );
  return new Map<Asked, Result<string>>([...named, ...names]);
}
