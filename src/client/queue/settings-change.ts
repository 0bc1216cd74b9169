/** Prepares a change of a queue's settings, and tells a program when its settings differ from those in force. */
import { showBackoff } from '../../model/queues/backoff.ts';
import { nativeSettings, type QueueDefinition } from '../../model/queues/named-queue.ts';
import { type Backoff, QUEUE_DEFAULTS, type QueueSettings } from '../../model/queues/queue.ts';
import { showQuantity } from '../../model/units.ts';
import type { Reporter } from '../reporter.ts';

type Settings = Partial<QueueSettings>;
type Name = keyof QueueSettings;

const show = (name: string, value: unknown): string =>
  name === 'backoff' ? showBackoff(value as Backoff) : showQuantity(name, value as number) || '""';

export const defaultsOf = (name: string, settings: Settings = {}): QueueSettings => ({
  ...QUEUE_DEFAULTS,
  ...nativeSettings(name, settings),
});

/** The names of the settings whose values differ from those of the queue. */
export const differing = (settings: Settings, present: Settings): Name[] =>
  (Object.keys(settings) as Name[]).filter(
    (name) =>
      settings[name] !== undefined &&
      JSON.stringify(settings[name]) !== JSON.stringify(present[name] ?? QUEUE_DEFAULTS[name]),
  );

/** Replaces each null by the value that a new queue of this kind has. */
export function withDefaults(name: string, settings: Settings, current: QueueDefinition | undefined): Settings {
  const defaults = defaultsOf(name, { ...current?.settings, ...settings });
  const isShared = current?.share.defaultIsolation !== undefined;
  const reset = Object.keys(settings).filter((key) => settings[key as Name] === null && key in defaults) as Name[];
  return { ...settings, ...Object.fromEntries(reset.map((key) => [key, (isShared ? QUEUE_DEFAULTS : defaults)[key]])) };
}

/**
 * The last process to start decides a setting, also if it runs older code, and a setting that the code no longer names stays.
 * @param settings all those that the program gives.
 */
export function reportChanges(
  reporter: Reporter,
  settings: Settings,
  before: QueueDefinition | undefined,
  { name, settings: after }: QueueDefinition,
): void {
  if (before === undefined || before.kind === 'unused') return;
  const [old, next] = [before.settings, after].map((own) => ({ ...QUEUE_DEFAULTS, ...own })) as [Settings, Settings];
  const changes = differing(next, old)
    .filter((key) => settings[key] !== undefined)
    .map((key) => `${key} from ${show(key, old[key])} to ${show(key, next[key])}`)
    .join(', ');
  if (changes !== '')
    reporter.mistake(
      `settings of ${name}: ${changes}`,
      () => `this process changed the settings of queue ${name} for all its users: ${changes}`,
    );
  const unnamed = differing(after, defaultsOf(name, after))
    .filter((key) => settings[key] === undefined && !['jobs', 'paused', 'protected', 'filter'].includes(key))
    .map((key) => `${key} ${show(key, after[key])}`);
  if (unnamed.length > 0)
    reporter.status('info', `queue ${name} also has ${unnamed.join(', ')}; set a setting to null to reset it`);
}
