/** Puts the copied definitions of queues, virtual hosts and groups, and the positions of shovels, into effect. */

import { PLAIN_VHOST } from '../../../src/model/amqp/management.ts';
import { findVhost } from '../../../src/model/amqp/vhosts.ts';
import { STREAM_POSITION } from '../../../src/model/components/plugins.ts';
import type { Mirror } from '../../../src/model/mirror/documents.ts';
import { matchesAny, selectsTopic } from '../../../src/model/mirror/spec.ts';
import { DEFINITIONS, POSITION } from '../../../src/model/mirror/state.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import type { MirrorHost } from '../host.ts';
import type { Plan } from './plan.ts';
import type { Unit } from './survey.ts';

type Kind = keyof typeof DEFINITIONS;

const keysOf = (units: ReadonlyMap<string, Unit>): Set<string> =>
  new Set([...units.values()].map(({ kind, name }) => `${kind === 'parts' ? 'queue' : kind}/${name}`));

/** @param copied JSON by `KIND/NAME`. */
export function* installDefinitions(host: MirrorHost, mirror: Mirror, plan: Plan, copied: Map<string, string>): Task {
  const { documents } = host.metadata;
  const { amqp } = host.init;
  const [used, adopted, dropped] = [keysOf(plan.theirs.units), keysOf(plan.adopted), keysOf(plan.dropped)];
  // After an earlier stage, this cluster's clients may have changed a definition.
  const isFirstStage = !host.topicsOf(mirror).some((topic) => topic.mirror?.state === 'promoted');
  /** Undefined leaves the document as it is. */
  const decide = (kind: Kind, name: string, exists: boolean): string | null | undefined => {
    const key = `${kind}/${name}`;
    const json = copied.get(key);
    const isUnused = plan.isWhole && !exists && !used.has(key);
    if (kind === 'queue') {
      if (exists && plan.keepsQueue(name)) return undefined;
      return adopted.has(key) || dropped.has(key) || isUnused ? (json ?? null) : undefined;
    }
    if (kind !== 'vhost')
      return (isFirstStage || !exists) && matchesAny(mirror.groups ?? ['*'], name) ? json : undefined;
    // The source may have the virtual host from its settings.
    if (adopted.has(key)) return json ?? (findVhost(amqp, documents, name) ? undefined : JSON.stringify(PLAIN_VHOST));
    return isUnused && selectsTopic(mirror, amqp.topicOf(name)[0]) ? json : undefined;
  };
  const keys = [...new Set([...copied.keys(), ...adopted, ...dropped])];
  for (const [kind, [namespace, prefix]] of Object.entries(DEFINITIONS)) {
    const names = keys.flatMap((key) => (key.startsWith(`${kind}/`) ? key.slice(kind.length + 1) : []));
    const writes = names.flatMap((name) => {
      const current = documents.get(namespace, prefix + name)?.json ?? null;
      const json = decide(kind as Kind, name, current !== null);
      return json === undefined || json === current ? [] : { key: prefix + name, json };
    });
    yield* host.write(writes, namespace);
  }
}

/** @param topics those that have all records from before the cut. In another, the shovel would skip messages. */
export function* installPositions(host: MirrorHost, topics: readonly Topic[], copied: Map<string, string>): Task {
  const names = new Set(topics.map(({ name }) => name));
  for (const [key, json] of copied)
    if (key.startsWith(POSITION) && names.has(JSON.parse(json).topic))
      yield* host.write([{ key: STREAM_POSITION, json }], `plugin-state/${key.slice(POSITION.length)}`);
}
