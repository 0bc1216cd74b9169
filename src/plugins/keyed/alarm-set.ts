/** The alarms of one actor, as functions of its record. */
import { ReceivedMessage } from '../../client/received-message.ts';
import { type ActorRecord, alarmsOf, type StoredAlarm } from '../../model/components/keyed-actors.ts';
import { expect } from '../worker/definition.ts';
import type { PartitionClock } from './partition-clock.ts';
import type { KeyedTools } from './tools.ts';
import { traceOfAlarm } from './trace.ts';

const ALARMS_MAX = 100;
const NAME_CHARS_MAX = 128;
/** The headers of the message that stands for an alarm. Part of the data format. */
const [ALARM_NAME, TICK_FAILURES] = ['alarm-name', 'alarm-failures'];

/** The times up to which delays and dates are due. */
export interface DueLimits {
  readonly delays: number;
  readonly dates: number;
}

export const checkAlarmName = (name: unknown): void =>
  expect(
    typeof name === 'string' && name.length <= NAME_CHARS_MAX && name.isWellFormed(),
    "the alarm's name",
    name,
    `text of up to ${NAME_CHARS_MAX} characters`,
  );

/** Returns the record with the alarm of this name replaced, or for the time 0 removed. */
export function withAlarm(record: ActorRecord, name: string, time: number, everyMs = 0): ActorRecord {
  const { version, state, retry, extra } = record;
  const isPlain = name === '' && everyMs === 0;
  const plainTime = isPlain ? time : 0;
  const alarm = name === '' ? plainTime : record.alarm;
  if (isPlain && extra?.alarms === undefined) return { alarm, version, state, retry, extra };
  const alarms = (extra?.alarms ?? []).filter(([other]) => other !== name);
  if (!isPlain && time !== 0) alarms.push([name, time, everyMs]);
  if (alarms.length > ALARMS_MAX) throw new RangeError(`an actor can have ${ALARMS_MAX} named alarms and awaited jobs`);
  return { alarm, version, state, retry, extra: { ...extra, alarms: alarms.length > 0 ? alarms : undefined } };
}

/** The time of the first delay (for the sign 1) or date (for -1), or infinity. */
export function firstTimeOf({ alarm, extra }: ActorRecord, sign: 1 | -1): number {
  let first = sign * alarm > 0 ? sign * alarm : Number.POSITIVE_INFINITY;
  if (extra?.alarms !== undefined)
    for (const [, time] of extra.alarms) if (sign * time > 0) first = Math.min(first, sign * time);
  return first;
}

/** The most overdue alarm, if any is due. */
export function firstDue(record: ActorRecord, { delays, dates }: DueLimits): StoredAlarm | undefined {
  const overdueMs = ([, time]: StoredAlarm): number => (time > 0 ? delays - time : dates + time);
  let first: StoredAlarm | undefined;
  for (const alarm of alarmsOf(record))
    if (first === undefined ? overdueMs(alarm) >= 0 : overdueMs(alarm) > overdueMs(first)) first = alarm;
  return first;
}

/** Removes an alarm that fires. One that repeats moves to its first tick in the future, whatever its handler does. */
export function afterFiring(record: ActorRecord, alarm: StoredAlarm, clock: PartitionClock): ActorRecord {
  const [name, time, everyMs, , tick = time] = alarm;
  if (everyMs === 0) return withAlarm(record, name, 0);
  const missed = Math.max(0, Math.floor(-msUntil(tick, clock) / everyMs) + 1);
  return withAlarm(record, name, tick + Math.sign(tick) * everyMs * missed, everyMs);
}

const msUntil = (time: number, clock: PartitionClock): number =>
  time > 0 ? time - clock.steadyNow() : -time - clock.dateNow();

/** Sets a repeating alarm that has failed for a retry, unless its next tick comes first. */
export function withRetry(record: ActorRecord, name: string, failures: number, pauseMs: number, clock: PartitionClock) {
  const alarms = record.extra?.alarms?.map((alarm): StoredAlarm => {
    const [other, tick, everyMs] = alarm;
    const isRetried = other === name && everyMs > 0 && pauseMs < msUntil(tick, clock);
    return isRetried ? [name, clock.steadyNow() + Math.max(1, pauseMs), everyMs, failures, tick] : alarm;
  });
  return { ...record, extra: { ...record.extra, alarms } };
}

/** An alarm is handled and retried as a message whose topic is the repartition topic. */
export function alarmMessage({ topics, clock }: KeyedTools, key: string, record: ActorRecord, alarm: StoredAlarm) {
  const [name, , everyMs, failures = 0] = alarm;
  const headers = traceOfAlarm(record, name).map(([key, value]) => ({ key, value: Buffer.from(value) }));
  if (name !== '') headers.push({ key: ALARM_NAME, value: Buffer.from(name) });
  if (everyMs > 0) headers.push({ key: TICK_FAILURES, value: Buffer.from(String(failures)) });
  const place = { topic: topics.repartition, partition: -1, offset: -1, timestamp: clock.now() };
  return new ReceivedMessage({ ...place, key: Buffer.from(key), value: null, headers });
}

/** Undefined unless the message stands for an alarm. */
export const alarmNameOf = ({ topics }: KeyedTools, message: ReceivedMessage): string | undefined =>
  message.topic === topics.repartition ? (message.header(ALARM_NAME) ?? '') : undefined;

/** The earlier failures of a repeating alarm's tick. Undefined for any other message. */
export function tickFailuresOf({ topics }: KeyedTools, message: ReceivedMessage): number | undefined {
  const failures = message.topic === topics.repartition && message.header(TICK_FAILURES);
  return failures ? Number(failures) || 0 : undefined;
}
