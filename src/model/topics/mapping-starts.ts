/**
 * Where a topic's `mqttPrefix` and `amqpExchange` begin to apply. The topic records the offsets, because a coordinator
 * may hear of a mapping long after producers have.
 */
import { mapsExchange, vhostOf } from '../amqp/mapping.ts';
import type { TopicId } from '../ids.ts';
import { isPrefix } from '../mqtt/mapping.ts';
import type { Topic, TopicSettings } from './topic.ts';

const PROTOCOLS = ['mqtt', 'amqp'] as const;
export type MappedProtocol = (typeof PROTOCOLS)[number];

/** The committed end offsets of a topic's partitions just before a change. */
export interface TopicEnds {
  readonly topic: TopicId;
  readonly offsets: readonly number[];
}

/** The virtual host, or '' for MQTT, that reads the topic. Null if the topic is not mapped. */
function readerOf(protocol: MappedProtocol, settings: Partial<TopicSettings>): string | null {
  if (protocol === 'mqtt') return isPrefix(settings.mqttPrefix ?? '') ? '' : null;
  return mapsExchange(settings) ? vhostOf(settings) : null;
}

export const addsMapping = (before: TopicSettings, after: Partial<TopicSettings>): boolean =>
  PROTOCOLS.some((protocol) => ![null, readerOf(protocol, before)].includes(readerOf(protocol, after)));

/**
 * The first mapped offset of each partition, where a missing one is 0. Undefined if the topic is not mapped, or if an
 * earlier release has changed it: that keeps `mappedFrom` even when it removes the mapping and adds it again.
 */
export function mappingStart(topic: Topic | undefined, protocol: MappedProtocol): readonly number[] | undefined {
  if (topic === undefined || readerOf(protocol, topic.settings) === null) return undefined;
  if (topic.version === 1) return [];
  return topic.mappedFrom?.version === topic.version ? topic.mappedFrom[protocol] : undefined;
}

/** Makes `changed` the version that follows `before`. */
export function nextVersion(before: Topic, { mappedFrom: _, ...changed }: Topic, ends?: TopicEnds): Topic {
  const version = before.version + 1;
  // A topic that was recreated after the lookup has no record that precedes the request.
  const added = ends && (ends.topic === before.id ? ends.offsets : []);
  const starts = PROTOCOLS.flatMap((protocol) => {
    const reader = readerOf(protocol, changed.settings);
    const start = reader === readerOf(protocol, before.settings) ? mappingStart(before, protocol) : added;
    return reader !== null && start ? [[protocol, start] as const] : [];
  });
  return { ...changed, version, ...(starts.length > 0 && { mappedFrom: { ...Object.fromEntries(starts), version } }) };
}

/** A mapped topic that returns from its deletion has only these records for the receivers that have come meanwhile. */
export function startingAt(topic: Topic, offsets: readonly number[]): Topic {
  const starts = PROTOCOLS.flatMap((protocol) =>
    readerOf(protocol, topic.settings) === null ? [] : [[protocol, offsets]],
  );
  return starts.length === 0
    ? topic
    : { ...topic, mappedFrom: { ...Object.fromEntries(starts), version: topic.version } };
}
