/** Reads a topic setting as people write it: with units, and under its own name or Kafka's. */

import { didYouMean } from '../../base/nearest.ts';
import { failed, ok, type Result } from '../faults.ts';
import { parseQuantity, unitsHelp, unitsOf } from '../units.ts';
import { TOPIC_SETTING_NAMES, TOPIC_SETTINGS, type TopicSettings } from './topic.ts';

type Name = keyof TopicSettings;

/** `flush.messages` is left out, because its values are not those of `durability`. */
export const KAFKA_NAMES: ReadonlyMap<string, Name> = new Map(
  TOPIC_SETTING_NAMES.flatMap((name) => {
    const { kafka } = TOPIC_SETTINGS[name];
    return kafka === undefined || name === 'durability' ? [] : [[kafka.name, name]];
  }),
);
/** The choices that Kafka spells differently. */
export const KAFKA_VALUES: ReadonlyMap<string, string> = new Map([
  ['CreateTime', 'create'],
  ['LogAppendTime', 'append'],
  ['uncompressed', 'none'],
  ['delete,compact', 'compact,delete'],
]);

export function readTopicSetting(given: string, text: string): Result<readonly [Name, unknown]> {
  const name = KAFKA_NAMES.get(given) ?? TOPIC_SETTING_NAMES.find((known) => known === given);
  if (name === undefined) {
    const suggestion = didYouMean(given, TOPIC_SETTING_NAMES) || didYouMean(given, [...KAFKA_NAMES.keys()]);
    return failed('INVALID_NAME', `unknown topic setting ${JSON.stringify(given)}${suggestion}`);
  }
  const rule = TOPIC_SETTINGS[name];
  const units = unitsOf(name);
  const number = rule.check(0.5) && text.trim() !== '' ? Number(text) : parseQuantity(text, units);
  const flag = [true, false].find((one) => String(one) === text);
  const value = [flag, number, text, KAFKA_VALUES.get(text)].find((one) => one !== undefined && rule.check(one));
  return value === undefined
    ? failed(
        'INVALID_SETTING',
        `${given} cannot be ${JSON.stringify(text)}; it must be ${rule.allowed}${unitsHelp(units)}`,
      )
    : ok([name, value]);
}
