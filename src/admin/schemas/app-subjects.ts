/** Deletes the subjects of an app, so that they no longer take room in the registry. */
import type { Principal } from '../../model/access/access.ts';
import { appNameOf } from '../../model/budgets/app.ts';
import type { Change } from '../../schemas/changes.ts';
import { documentWrite, type Registry } from '../../schemas/registry.ts';
import type { RegistryStore } from './store.ts';

/** Keeps the record of one change small. */
const SUBJECTS_PER_CHANGE = 500;

/** The candidates to which no other subject refers, directly or through another candidate. */
function unreferenced(registry: Registry, candidates: readonly string[]): Set<string> {
  const left = new Set(candidates);
  const staying = registry.names('subject').filter((subject) => !left.has(subject));
  // The loop also visits the subjects that it adds.
  for (const subject of staying)
    for (const { id } of registry.history(subject, true))
      for (const reference of registry.get('schema', id)?.references ?? [])
        if (left.delete(reference.subject)) staying.push(reference.subject);
  return left;
}

/** A subject goes no earlier than those that refer to it, so that no reference is ever left dangling. */
function nextSubjects(registry: Registry, app: string): Set<string> {
  const isOwn = (name: string): boolean => appNameOf(name) === app;
  const own = registry.names('subject').filter((one) => isOwn(one) && registry.topicsBoundTo(one).every(isOwn));
  for (let count = SUBJECTS_PER_CHANGE; ; count *= 2) {
    const subjects = unreferenced(registry, own.slice(-count));
    if (subjects.size > 0 || count >= own.length) return subjects;
  }
}

function deletionOf(registry: Registry, app: string): Change<string[]> {
  const subjects = nextSubjects(registry, app);
  const ids = new Set([...subjects].flatMap((subject) => registry.history(subject, true).map(({ id }) => id)));
  // Equal schemas have one id, also across apps.
  const unused = [...ids].filter((id) => registry.usesOf(id, true).every(({ subject }) => subjects.has(subject)));
  const isLeftOver = (subject: string): boolean => subjects.has(subject) || !registry.get('subject', subject);
  const own = (kind: 'topic' | 'compatibility'): string[] =>
    registry.names(kind).filter((one) => appNameOf(one) === app);
  const writes = [
    ...own('topic').map((topic) => documentWrite('topic', topic, null)),
    ...own('compatibility')
      .filter(isLeftOver)
      .map((subject) => documentWrite('compatibility', subject, null)),
    ...[...subjects].map((subject) => documentWrite('subject', subject, null)),
    ...unused.map((id) => documentWrite('schema', id, null)),
  ];
  return { result: [...subjects], writes, isRemoval: true };
}

/**
 * Permanently deletes the app's subjects and the bindings of its topics, and returns the names of those subjects. A
 * subject stays while a subject outside the app refers to it, or a topic outside the app is bound to it. The call can
 * be repeated, and checks no rights.
 */
export async function deleteSubjectsOf(
  store: Pick<RegistryStore, 'change'>,
  caller: Principal,
  app: string,
): Promise<string[]> {
  const all: string[] = [];
  for (;;) {
    const deleted = await store.change(caller, ({ registry }) => deletionOf(registry, app));
    if (deleted.length === 0) return all;
    all.push(...deleted);
  }
}
