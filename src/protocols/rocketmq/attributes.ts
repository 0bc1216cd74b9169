/** The attributes of `updateTopic`: a list such as `+message.type=FIFO,-reserve.time`. */
import { quoteShort } from '../../base/text.ts';
import type { TopicSettings } from '../../model/topics/topic.ts';
import { invalid } from './errors.ts';

export type Attributes = Readonly<Record<string, string>>;

const HOUR_MS = 3_600_000;
const RULES = new Map<string, readonly [allowed: string, pattern: RegExp]>([
  [
    'message.type',
    ['NORMAL, FIFO, DELAY, TRANSACTION or MIXED', /^(NORMAL|FIFO|DELAY|TRANSACTION|MIXED|UNSPECIFIED)$/],
  ],
  ['queue.type', ['SimpleCQ or BatchCQ', /^(SimpleCQ|BatchCQ)$/]],
  ['cleanup.policy', ['DELETE or COMPACTION', /^(DELETE|COMPACTION)$/]],
  ['reserve.time', ['-1 or a number of hours', /^(-1|\d{1,9})$/]],
]);

/** Returns the new value of each named attribute; null removes one. */
export function parseAttributes(text: string): Map<string, string | null> {
  const changes = new Map<string, string | null>();
  for (const item of text.split(',').filter((one) => one.trim() !== '')) {
    const [, added, value = '', removed] = /^(?:\+([^=]*)=(.*)|-([^=]*))$/.exec(item.trim()) ?? [];
    const name = added ?? removed ?? '';
    const [allowed, pattern] = RULES.get(name) ?? [];
    if (pattern === undefined)
      throw invalid(
        `an attribute must be +name=value or -name, with one of the names ${[...RULES.keys()].join(', ')}; got ${quoteShort(item)}`,
      );
    if (added !== undefined && !pattern.test(value))
      throw invalid(`${name} must be ${allowed}, got ${quoteShort(value)}`);
    changes.set(name, added === undefined ? null : value);
  }
  return changes;
}

export function applyAttributes(current: Attributes, changes: ReadonlyMap<string, string | null>): Attributes {
  const all = [...new Map([...Object.entries(current), ...changes])];
  return Object.fromEntries(all.filter((entry): entry is [string, string] => entry[1] !== null));
}

/** RocketMQ compacts by `KEYS`, which is not the record key, so a compacted topic keeps all its messages instead. */
export function settingsOf(changes: ReadonlyMap<string, string | null>): {
  settings: Partial<TopicSettings>;
  byDefault: (keyof TopicSettings)[];
} {
  const [policy, hours] = [changes.get('cleanup.policy'), changes.get('reserve.time')];
  const keepsDefaultTime = hours === null || hours === '-1';
  return {
    settings: {
      ...(policy && { cleanup: policy === 'COMPACTION' ? 'none' : 'delete' }),
      ...(hours && !keepsDefaultTime && { retentionMs: Number(hours) * HOUR_MS }),
    },
    byDefault: [
      ...(policy === null ? (['cleanup'] as const) : []),
      ...(keepsDefaultTime ? (['retentionMs'] as const) : []),
    ],
  };
}
