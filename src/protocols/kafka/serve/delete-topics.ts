/**
 * DeleteTopics: deletes topics by name or id. A topic that appears twice, in either form, gets a single error entry.
 */
import { failed, ok, type Result } from '../../../model/faults.ts';
import type { Topic } from '../../../model/topic.ts';
import { type DeleteTopicsResponse, deleteTopics } from '../calls/delete-topics.ts';
import { NO_UUID } from '../codec/reader.ts';
import { controllerErrorOf, errors } from '../faults.ts';
import { type HandlerSteps, resultOf } from '../handler-steps.ts';
import { findDuplicates, uniqueBy } from '../repeated-names.ts';
import { type Peer, service } from '../service.ts';

type ResponseEntry = DeleteTopicsResponse['responses'][number];
interface RequestEntry {
  readonly name: string | null;
  readonly topicId: string;
}

export const serveDeleteTopics = service(deleteTopics, function* (request, peer) {
  const all: readonly RequestEntry[] = [
    ...request.topicNames.map((name) => ({ name, topicId: NO_UUID })),
    ...request.topics,
  ];
  const names = yield* namesOf(all, peer);
  const nameOf = (one: RequestEntry): Result<string> =>
    names.get(one) ?? failed('INTERNAL', 'topic lookup returned no result');
  const meant = (one: RequestEntry): string => {
    const name = nameOf(one);
    return name.ok ? name.value : `#${one.topicId}`;
  };
  const duplicates = findDuplicates(all.map(meant));
  const plans = uniqueBy(all, meant).map((one) => plan(one, nameOf(one), duplicates.has(meant(one)), peer));
  const known = plans.flatMap(({ name }) => (name === undefined ? [] : [name]));
  const replies = known.length === 0 ? [] : yield known.map((name) => ({ call: 'deleteTopic', name }));
  let next = 0;
  const responses = plans.map(({ asked: requested, name, wrong: error }) =>
    name === undefined
      ? error
      : response(requested, name, resultOf<'deleteTopic'>('deleteTopic', replies[next++]), peer),
  );
  return { responses };
});

/** The name of the topic to delete, or the error response. */
type Plan = { readonly asked: RequestEntry } & (
  | { readonly name: string; readonly wrong?: never }
  | { readonly name?: never; readonly wrong: ResponseEntry }
);

function plan(requested: RequestEntry, name: Result<string>, isDuplicate: boolean, { topics }: Peer): Plan {
  const error = (code: number, message: string): Plan => ({
    asked: requested,
    wrong: refused(requested, code, message),
  });
  if (requested.name !== null && requested.topicId !== NO_UUID)
    return error(errors.INVALID_REQUEST, 'specify a topic name or a topic id, not both');
  if (requested.name === null && requested.topicId === NO_UUID)
    return error(errors.INVALID_REQUEST, 'a topic name or a topic id is required');
  if (isDuplicate) return error(errors.INVALID_REQUEST, 'duplicate topic in the request');
  if (name.ok) return { asked: requested, name: name.value };
  return error(topics.errorOf(name.fault, { name: '', id: requested.topicId }, true), name.fault.message);
}

function response(
  requested: RequestEntry,
  name: string,
  deleted: Result<{ readonly topic: Topic }>,
  { topics }: Peer,
): ResponseEntry {
  if (!deleted.ok) {
    const { isProtected, code, message } = deleted.fault;
    return refused(requested, isProtected ? errors.TOPIC_DELETION_DISABLED : controllerErrorOf(code), message);
  }
  topics.forget(name);
  return { name, topicId: topics.ids.uuidOf(deleted.value.topic.id), errorCode: errors.NONE };
}

function refused({ name, topicId }: RequestEntry, errorCode: number, errorMessage: string): ResponseEntry {
  return { name, topicId, errorCode, errorMessage };
}

/** Resolves each entry to a topic name. */
function* namesOf(
  requested: readonly RequestEntry[],
  { topics }: Peer,
): HandlerSteps<ReadonlyMap<RequestEntry, Result<string>>> {
  const numbered = requested.filter(({ name }) => name === null);
  const found = yield* topics.byUuid(numbered.map(({ topicId }) => topicId));
  const named = requested.flatMap((one) => (one.name === null ? [] : [[one, ok(one.name)] as const]));
  const names = found.map(
    (topic, index) => [numbered[index] as RequestEntry, topic.ok ? ok(topic.value.name) : topic] as const,
  );
  return new Map<RequestEntry, Result<string>>([...named, ...names]);
}
