/**
 * DeleteTopics: deletes topics by name or id. A topic that appears twice, in either form, gets a single error entry.
 */
import { ok, type Result } from '../../../model/faults.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import { type DeleteTopicsResponse, deleteTopics } from '../calls/delete-topics.ts';
import { NO_UUID } from '../codec/reader.ts';
import { controllerErrorOf, errors } from '../faults.ts';
import { askEach, zip } from '../handler-steps.ts';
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
  const byId = all.filter(({ name }) => name === null);
  const found = new Map(zip(byId, yield* peer.topics.byUuid(byId.map(({ topicId }) => topicId))));
  const nameOf = (one: RequestEntry): Result<string> => {
    const topic = found.get(one);
    return topic?.ok === false ? topic : ok(topic?.value.name ?? one.name ?? '');
  };
  const meant = (one: RequestEntry): string => {
    const name = nameOf(one);
    return name.ok ? name.value : `#${one.topicId}`;
  };
  const duplicates = findDuplicates(all.map(meant));
  const plans = new Map(
    uniqueBy(all, meant).map((one) => [one, plan(one, nameOf(one), duplicates.has(meant(one)), peer)]),
  );
  const valid = [...plans].flatMap(([one, name]) => (typeof name === 'string' ? { one, name } : []));
  for (const [{ one, name }, deleted] of yield* askEach(valid, ({ name }) => ({ call: 'deleteTopic', name })))
    plans.set(one, response(one, name, deleted, peer));
  return { responses: [...plans.values()].filter((entry) => typeof entry !== 'string') };
});

/** The name of the topic to delete, or the error response. */
type Plan = string | ResponseEntry;

function plan(requested: RequestEntry, name: Result<string>, isDuplicate: boolean, { topics }: Peer): Plan {
  const error = (code: number, message: string): Plan => refused(requested, code, message);
  if (requested.name !== null && requested.topicId !== NO_UUID)
    return error(errors.INVALID_REQUEST, 'specify a topic name or a topic id, not both');
  if (requested.name === null && requested.topicId === NO_UUID)
    return error(errors.INVALID_REQUEST, 'a topic name or a topic id is required');
  if (isDuplicate) return error(errors.INVALID_REQUEST, 'duplicate topic in the request');
  if (name.ok) return name.value;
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
