/** Applies an operator's change to an actor's record. */
import { isDeepStrictEqual } from 'node:util';
import type { ActorChange } from '../../model/components/actor-requests.ts';
import { type ActorRecord, NO_ACTOR } from '../../model/components/keyed-actors.ts';
import { expect } from '../worker/definition.ts';
import { checkAlarmName, withAlarm } from './alarm-set.ts';
import { stateTextOf, Turn, type TurnScope } from './turn.ts';

/** @throws if the change is refused. It comes from a topic, so nothing about it is assumed. */
export function applyChange(scope: TurnScope, key: string, record: ActorRecord, change: ActorChange): ActorRecord {
  switch (change?.op) {
    case 'set':
      return set(scope, record, change);
    case 'delete':
      return NO_ACTOR;
    case 'skip':
      return record;
    case 'migrate':
      return record.version === 0 ? record : new Turn(scope, key, record, false, 1).finish();
    default:
      throw new TypeError('a change must be a JSON object whose op is set, delete, skip or migrate');
  }
}

function set({ tools }: TurnScope, record: ActorRecord, change: ActorChange & { op: 'set' }): ActorRecord {
  const { op, state, version = tools.version, ifState, alarm, ...unknown } = change;
  const [misplaced] = Object.keys(unknown);
  expect(misplaced === undefined, 'a member of the change', misplaced, 'state, version, ifState or alarm');
  const isKnown = Number.isInteger(version) && version >= 1 && version <= tools.version;
  expect(isKnown, 'version', version, `1 to ${tools.version}, which is that of the running code`);
  if (state === undefined && record.version === 0) throw new Error('the actor does not exist, so it needs a state');
  const isOutdated = record.version !== 0 && record.version < tools.version;
  if (state !== undefined && change.version === undefined && isOutdated)
    throw new Error(
      `the stored state has version ${record.version} and the code has version ${tools.version}; say which shape the new state has, with version or --state-version`,
    );
  if (ifState !== undefined && !isDeepStrictEqual(JSON.parse(record.state), ifState))
    throw new Error('the state has changed meanwhile');
  const kept = { ...record, extra: record.extra && { ...record.extra, failure: undefined } };
  const changed = state === undefined ? kept : { ...kept, version, state: stateTextOf(state) };
  if (alarm === undefined) return changed;
  const { name = '', at } = alarm;
  checkAlarmName(name);
  if (at === null) return withAlarm(changed, name, 0);
  expect(Number.isSafeInteger(at) && at > 0, "the alarm's time", at, 'a time in Unix ms, or null');
  if (tools.behavior.alarm === undefined) throw new TypeError('the plugin has no alarm handler');
  const everyMs = record.extra?.alarms?.find(([other]) => other === name)?.[2];
  return withAlarm(changed, name, -at, everyMs);
}
