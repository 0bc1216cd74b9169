/** Fencing of static members in KIP-848 groups. */
import test from 'ava';
import { type Heartbeat, handleHeartbeat, LEAVE_TEMPORARILY } from '../../../src/core/group/consumer/heartbeat.ts';
import { Groups, Topics } from '../../../src/core/group/groups.ts';

test('a replaced static member gets FENCED_INSTANCE, and an unknown one UNKNOWN_MEMBER', (t) => {
  const groups = new Groups();
  const topics = new Topics();
  const code = (member: string, epoch: number, instance?: string): string => {
    const named = instance === undefined ? {} : { instance };
    const request: Heartbeat = { group: 'g', member, epoch, ...named, ...(epoch === 0 ? { topics: ['t'] } : {}) };
    const steps = handleHeartbeat(groups, topics, request, { client: '', host: '' });
    for (let step = steps.next(); ; step = steps.next()) {
      if (step.done === true) return step.value?.code ?? 'done';
      groups.apply(step.value);
    }
  };
  t.is(code('before', 0, 'one'), 'done');
  const epoch = groups.get('g')?.members.get('before')?.epoch ?? 0;
  t.is(code('before', LEAVE_TEMPORARILY, 'one'), 'done');
  t.is(code('after', 0, 'one'), 'done');
  t.is(code('before', epoch, 'one'), 'FENCED_INSTANCE');
  t.is(code('before', LEAVE_TEMPORARILY, 'one'), 'FENCED_INSTANCE');
  t.is(code('before', epoch), 'UNKNOWN_MEMBER');
  t.is(code('stranger', epoch, 'two'), 'UNKNOWN_MEMBER');
  t.is(code('after', groups.get('g')?.members.get('after')?.epoch ?? 0, 'one'), 'done');
});
