/** The `mqttPrefix` topic setting, which decides where the messages of an MQTT topic name are stored. */

import { utf8Bytes, writeUtf8 } from '../../base/text.ts';
import type { TopicId } from '../ids.ts';
import { GIB } from '../limits.ts';
import { isTopicName } from './topics.ts';

/** These values mark the two topics that the broker creates, so that an older topic of the same name is not adopted. */
export const DEFAULT_TOPIC_MARK = '$default';
export const RETAINED_TOPIC_MARK = '$retained';

export interface Mapping {
  readonly topic: TopicId;
  readonly topicName: string;
  /** Empty for the default topic, which is the last of a list of mappings. */
  readonly prefix: string;
}

export const isPrefix = (text: string): boolean =>
  isTopicName(text) && text.length <= 249 && !text.startsWith('$') && !text.endsWith('/');

export const MQTT_PREFIX_RULE = {
  allowed: 'an MQTT topic name of up to 249 characters without a leading $ or a trailing /, or empty',
  check: (value: unknown): boolean =>
    typeof value === 'string' && (isPrefix(value) || ['', DEFAULT_TOPIC_MARK, RETAINED_TOPIC_MARK].includes(value)),
};

const covers = (prefix: string, name: string): boolean =>
  name.startsWith(prefix) && (name.length === prefix.length || name[prefix.length] === '/');

export const prefixesOverlap = (a: string, b: string): boolean =>
  isPrefix(a) && isPrefix(b) && (covers(a, b) || covers(b, a));

/** @param mappings in descending order of their prefixes. */
export function mappingOf(mappings: readonly Mapping[], name: string): Mapping | undefined {
  let candidate = name;
  for (;;) {
    const mapping = firstUpTo(mappings, candidate);
    if (mapping === undefined || mapping.prefix === '' || covers(mapping.prefix, name)) return mapping;
    // A prefix that covers the name sorts before this one, so it is a part of what the two have in common.
    let common = 0;
    while (common < mapping.prefix.length && mapping.prefix[common] === name[common]) common++;
    candidate = name.slice(0, Math.max(0, name.lastIndexOf('/', common)));
  }
}

/** The first mapping whose prefix does not sort after the text. */
function firstUpTo(mappings: readonly Mapping[], text: string): Mapping | undefined {
  let [low, high] = [0, mappings.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((mappings[middle] as Mapping).prefix > text) low = middle + 1;
    else high = middle;
  }
  return mappings[low];
}

/** A name that equals its prefix has no key. The result pins no pooled buffer, so a connection may keep it. */
export function keyOf({ prefix }: Mapping, name: string): Uint8Array | null {
  if (name === prefix) return null;
  const text = prefix === '' ? name : name.slice(prefix.length + 1);
  const key = new Uint8Array(utf8Bytes(text));
  writeUtf8(key, 0, text, key.length);
  return key;
}

/** The `unconsumedBytesMax` with which the broker creates the default topic. */
export const PRESET_UNCONSUMED_BYTES = 16 * GIB;

/** No user has chosen the limit of such a topic, so it drops only what MQTT sessions and groups have yet to receive. */
export const hasPresetLimit = (settings: {
  readonly mqttPrefix?: string;
  readonly unconsumedBytesMax?: number;
}): boolean => settings.mqttPrefix === DEFAULT_TOPIC_MARK && settings.unconsumedBytesMax === PRESET_UNCONSUMED_BYTES;
