/** Copies what Kafka's configs do not show of a Callboard topic: its other settings, its mode and its schema binding. */

import type { MirrorStep } from '../../../src/core/catalog/mirrors.ts';
import { mapsExchange } from '../../../src/model/amqp/mapping.ts';
import { STORE_SOURCE } from '../../../src/model/components/plugins.ts';
import { SCHEMAS_NAMESPACE, schemaDocumentKey } from '../../../src/model/metadata/schemas.ts';
import {
  ATTACHMENTS,
  type Attachment,
  attachmentOf,
  firstIdsOf,
  TOPIC_ATTACHMENTS,
  type TopicFacts,
} from '../../../src/model/mirror/state.ts';
import { isPrefix } from '../../../src/model/mqtt/mapping.ts';
import {
  TOPIC_DEFAULTS,
  TOPIC_SETTING_NAMES,
  TOPIC_SETTINGS,
  type Topic,
  waitsFor,
} from '../../../src/model/topics/topic.ts';
import { namesOf, picked, withoutInheritedDiscarding } from '../../../src/model/topics/topic-defaults.ts';
import type { Task } from '../../messaging/task.ts';
import type { MirrorHost } from '../host.ts';
import { changeRegistry } from '../schemas/local.ts';

export type Follow = MirrorStep & { readonly action: 'follow' };

const namesThatAre = (copied: 'used' | 'initially') =>
  TOPIC_SETTING_NAMES.filter((name) => TOPIC_SETTINGS[name].mirrored === copied);
const WHEN_USED = namesThatAre('used');
const STORAGE = namesThatAre('initially');

/** A setting follows the source from the time that the source uses it. Until then, it may be set here. */
export function withFacts(step: Follow, facts: TopicFacts, copy: Topic | undefined): Follow {
  const settings = withoutInheritedDiscarding(facts);
  const { attachments, mappedBy, grownAt, own = [], consumers = [] } = facts;
  const storeSource = facts.configText?.[STORE_SOURCE];
  const wasFollowed = (name: string): boolean => copy?.origin?.followed.includes(name) ?? false;
  // A mapping implies keepUnconsumed, unless that is given too.
  const isMapped = isPrefix(settings.mqttPrefix ?? '') || mapsExchange(settings);
  const used = WHEN_USED.filter(
    (name) =>
      wasFollowed(name) ||
      own.includes(name) ||
      (settings[name] ?? TOPIC_DEFAULTS[name]) !== TOPIC_DEFAULTS[name] ||
      (isMapped && name === 'keepUnconsumed'),
  );
  const followed = [...used, ...ATTACHMENTS.filter((kind) => wasFollowed(kind) || attachments[kind] !== undefined)];
  const values = used.map((name) => [
    name,
    settings[name] ?? (name === 'keepUnconsumed' ? null : (TOPIC_DEFAULTS[name] ?? '')),
  ]);
  return {
    ...step,
    settings: { ...step.settings, ...Object.fromEntries(values) },
    inherited: [...namesOf(step.settings), ...used].filter(
      (name) =>
        (name === 'keepUnconsumed' && waitsFor(settings) === 'work') ||
        (facts.own?.includes(name) === false && !(isMapped && name === 'keepUnconsumed')),
    ),
    storage: picked(settings, ownStorageOf(facts)),
    // It keeps the store's source from gaining partitions, also before the plugin has run here.
    configText: { ...step.configText, ...(storeSource && { [STORE_SOURCE]: storeSource }) },
    origin: {
      ...copy?.origin,
      topic: facts.id,
      version: facts.version,
      partitions: facts.partitions,
      createdAt: facts.createdAt,
      firstIds: firstIdsOf(facts),
      followed,
      consumers,
      ...(facts.interceptors && { interceptors: facts.interceptors }),
      ...(settings.engine === 'memory' && { isInMemory: true }),
    },
    ...(mappedBy && { mappedBy }),
    ...(grownAt && { grownAt }),
  };
}

const ownStorageOf = ({ own = [], settings }: TopicFacts) =>
  STORAGE.filter((name) => own.includes(name) && settings[name] !== undefined);

/** Brings the copy's attachments up to date. Returns notes on all that differs from the source. */
export function* copyAttachments(host: MirrorHost, facts: TopicFacts, copy: Topic): Task<string[]> {
  const { documents } = host.metadata;
  const notes = ownStorageOf(facts)
    .filter((name) => facts.settings[name] !== copy.settings[name])
    .map((name) => `${name}=${facts.settings[name]} is not copied; it is ${copy.settings[name] ?? 'not set'} here`);
  for (const kind of ATTACHMENTS.filter((one) => copy.origin?.followed.includes(one))) {
    const json = translated(kind, facts, copy);
    const [namespace, prefix] = TOPIC_ATTACHMENTS[kind];
    const { value = [], key = [] } = kind === 'schema' ? JSON.parse(json ?? '{}') : {};
    const missing = [value, key]
      .flat()
      .find((subject) => documents.get(SCHEMAS_NAMESPACE, schemaDocumentKey('subject', subject)) === undefined);
    if (missing !== undefined)
      notes.push(`the schema binding is not copied while the subject ${missing} is missing here; see --schemas`);
    else if (json !== attachmentOf(documents, kind, copy.name)) {
      const writes = [{ key: prefix + copy.name, json: json ?? null }];
      yield* kind === 'schema' ? changeRegistry(host, () => ({ writes })) : host.write(writes, namespace);
    }
  }
  return notes.map((note) => `topic ${copy.name}: ${note}`);
}

/** RocketMQ's config names the id of its topic. */
function translated(kind: Attachment, facts: TopicFacts, copy: Topic): string | undefined {
  const json = facts.attachments[kind];
  if (kind !== 'rocketmq' || json === undefined) return json;
  const config = JSON.parse(json);
  return config.id === facts.id ? JSON.stringify({ ...config, id: copy.id }) : undefined;
}
