/** The settings that the broker gives to each topic of a job queue. */
import type { Topic, TopicSettings } from '../topics/topic.ts';

/** Jobs outlast the retention and are found by their id. `cleanup` is named so that a change of its default does not apply. */
export const JOB_TOPIC_SETTINGS = { cleanup: 'delete', keepUnconsumed: true, keyIndex: true } as const;

/** The change that the topic still needs, or null. A value that a user has set on the topic stays. */
export function missingJobSettings({ settings, own = [] }: Topic): Partial<TopicSettings> | null {
  const missing = (['keepUnconsumed', 'keyIndex'] as const).filter((name) => !settings[name] && !own.includes(name));
  if (missing.length === 0) return null;
  return { cleanup: settings.cleanup, ...Object.fromEntries(missing.map((name) => [name, true])) };
}
