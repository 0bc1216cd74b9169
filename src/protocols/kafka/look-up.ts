/** Resolves topics in bounded groups, so that a request with very many topics does not block other clients. */
import { failed, type Result } from '../../model/faults.ts';
import type { TopicId } from '../../model/ids.ts';
import { NAMES_PER_REQUEST_MAX } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { RequestOf } from '../../requests/request.ts';
import { ask, type HandlerSteps, zip } from './handler-steps.ts';

/** Pairs each entry of a request with the topic that it names. */
export function* lookUp<Entry>(
  entries: readonly Entry[],
  nameOf: (entry: Entry) => string,
): HandlerSteps<[Entry, Result<Topic>][]> {
  const found = yield* inPortions(entries.map(nameOf), (names) => ({ call: 'resolve', names, create: false }));
  return zip(entries, found);
}

/**
 * Returns results in the order of `names`. It also finds `__consumer_offsets`, so it is not for requests that change a
 * topic. `create` creates missing topics if auto-creation is enabled.
 */
export function lookUpReadable(names: readonly string[], create: boolean): HandlerSteps<readonly Result<Topic>[]> {
  return inPortions(names, (some) => ({ call: 'resolve', names: some, create, internal: true }));
}

/** Returns results in the order of `ids`. */
export function lookUpIds(ids: readonly TopicId[]): HandlerSteps<readonly Result<Topic>[]> {
  return inPortions(ids, (some) => ({ call: 'resolve', names: [], ids: some, create: false, internal: true }));
}

function* inPortions<T>(
  all: readonly T[],
  request: (some: readonly T[]) => RequestOf<'resolve'>,
): HandlerSteps<readonly Result<Topic>[]> {
  const found: Result<Topic>[] = [];
  for (let from = 0; from < all.length; from += NAMES_PER_REQUEST_MAX) {
    const some = all.slice(from, from + NAMES_PER_REQUEST_MAX);
    const resolved = yield* ask<'resolve'>(request(some));
    for (let index = 0; index < some.length; index++) {
      const topic = resolved.ok ? resolved.value.topics[index] : resolved;
      if (topic === undefined) found.push(failed('INTERNAL', 'topic lookup returned no result'));
      else if ('fault' in topic) found.push({ ok: false, fault: topic.fault });
      else found.push({ ok: true, value: topic.topic });
    }
  }
  return found;
}
