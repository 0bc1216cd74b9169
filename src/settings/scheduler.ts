/** The `scheduler.*` settings. */
import { SCHEDULER_PARTITIONS } from '../model/ids.ts';
import { integer, type SettingsOf, sectionOf, setting, time } from './parsers.ts';

const DAY_MS = 86_400_000;
/** An entry takes about 26 bytes, and as much again during a snapshot. This allows entries a third of the memory. */
const MEMORY_BYTES_PER_MESSAGE = 160;

export const schedulerRules = {
  'scheduler.delayMsMax': setting('Longest delay of a scheduled message.', time(1_000, 400 * DAY_MS), 30 * DAY_MS),
  'scheduler.messagesMax': setting(
    'Waiting messages in each of the four schedulers; 0 derives the limit from memory.',
    integer(0, 100_000_000),
    0,
  ),
  'scheduler.checkAfterMs': setting(
    'Time until the first check-back of a transactional message.',
    time(10, DAY_MS),
    6_000,
  ),
  'scheduler.checkIntervalMs': setting(
    'Time between the check-backs of a transactional message.',
    time(10, DAY_MS),
    30_000,
  ),
  'scheduler.checksMax': setting(
    'Check-backs for a transactional message. If none brings a decision, the message waits for an operator.',
    integer(1, 10_000),
    15,
  ),
};

export const schedulerLimitsOf = (settings: SettingsOf<typeof schedulerRules> & { readonly memory: number }) => ({
  ...sectionOf(settings, 'scheduler'),
  messagesMax:
    settings['scheduler.messagesMax'] || Math.floor(settings.memory / MEMORY_BYTES_PER_MESSAGE / SCHEDULER_PARTITIONS),
});
