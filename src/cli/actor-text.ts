/** The text that `callboard actor` prints about keyed actors. */

import { shellWord } from '../base/printable.ts';
import type { ActorUpdate } from '../client/actors/actors.ts';
import type { ActorPage } from '../client/actors/list.ts';
import type { ActorAlarm, ActorFailure, ActorSnapshot } from '../model/components/keyed-actors.ts';
import { table } from './output.ts';

const ERROR_CHARS_MAX = 80;

const timeText = (at: number): string => new Date(at).toISOString();
const briefly = (error: string): string => (error.split('\n', 1)[0] as string).slice(0, ERROR_CHARS_MAX);

const alarmsIn = ({ alarms, alarmAt }: ActorSnapshot): readonly ActorAlarm[] =>
  alarms ?? (alarmAt === null ? [] : [{ name: '', at: alarmAt }]);

function failureText({ at, error, attempts, alarm }: ActorFailure): string {
  const subject = alarm === undefined ? 'a message' : `the alarm${alarm && ` ${JSON.stringify(alarm)}`}`;
  return `${timeText(at)}, ${subject}, in attempt ${attempts}: ${error}`;
}

export function snapshotText(snapshot: ActorSnapshot): string {
  const { state, version, waiting, retry, lastFailure } = snapshot;
  const alarms = alarmsIn(snapshot).map(
    ({ name, at, everyMs }) =>
      `${timeText(at)}${name && ` ${JSON.stringify(name)}`}${everyMs ? `, every ${everyMs / 1_000} s` : ''}`,
  );
  return [
    `state:   ${JSON.stringify(state)}`,
    ...(alarms.length > 0 ? alarms : ['none']).map((alarm) => `alarm:   ${alarm}`),
    `version: ${version}`,
    ...(retry ? [`retry:   ${retry.waiting} waiting, after attempt ${retry.attempts} failed: ${retry.error}`] : []),
    ...(waiting && !retry ? [`waiting: ${waiting}`] : []),
    ...(lastFailure ? [`failed:  ${failureText(lastFailure)}`] : []),
  ].join('\n');
}

export function listText({ items, next, complete }: ActorPage): string {
  const rows = items.map(({ key, version, nextAlarmAt, isOverdue, waiting = 0, rate, retry, lastFailure }) => ({
    key,
    version,
    alarm: nextAlarmAt === undefined ? '-' : `${timeText(nextAlarmAt)}${isOverdue ? ' (overdue)' : ''}`,
    waiting,
    rate: rate === undefined ? '-' : `${Math.round(rate)}/s`,
    error: retry
      ? `retrying after attempt ${retry.attempts}: ${briefly(retry.error)}`
      : lastFailure
        ? `failed: ${briefly(lastFailure.error)}`
        : '-',
  }));
  return [
    rows.length > 0 ? table(rows) : 'No actors were found.',
    ...(next === null ? [] : [`There are more. Continue with --after=${shellWord(next)}`]),
    ...(complete
      ? []
      : [
          'The list is incomplete, because a part of the state could not be read, or the actors are moving to more partitions.',
        ]),
  ].join('\n');
}

/** The commands that put back what a change has replaced. */
export function restoreText(plugin: string, previous: ActorSnapshot, changed: ActorUpdate | 'all'): string {
  const { key, state, version } = previous;
  const line = (verb: string, flags: readonly string[], ...values: string[]): string => {
    const words = [plugin, key, ...values];
    const all = words.some((word) => word.startsWith('-')) ? [...flags, '--', ...words] : [...words, ...flags];
    return `  callboard actor ${verb} ${all.map(shellWord).join(' ')}`;
  };
  const setAlarm = (name: string, when: string): string =>
    line('set', [`--alarm=${when}`, ...(name === '' ? [] : [`--alarm-name=${name}`])]);
  const alarms = alarmsIn(previous).filter(
    ({ name }) => changed === 'all' || (changed.alarm !== undefined && name === (changed.alarm.name ?? '')),
  );
  // An alarm that is only moved keeps its interval.
  const isCleared = changed === 'all' || changed.alarm?.at === null;
  const commands = alarms.map(
    ({ name, at, everyMs }) =>
      `${setAlarm(name, timeText(at))}${everyMs && isCleared ? '  # It will not repeat.' : ''}`,
  );
  if (changed !== 'all' && changed.alarm?.at && alarms.length === 0)
    commands.push(setAlarm(changed.alarm.name ?? '', 'none'));
  if (version > 0 && (changed === 'all' || changed.state !== undefined))
    commands.unshift(line('set', [`--state-version=${version}`], JSON.stringify(state)));
  return commands.length === 0 ? '' : ['To put back what it had committed just before:', ...commands].join('\n');
}
