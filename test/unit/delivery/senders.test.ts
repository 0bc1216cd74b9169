/** The recorded users of delayed messages, against a map from id to user. */
import test from 'ava';
import fc from 'fast-check';
import { packEntries } from '../../../src/core/delivery/schedule/due-index.ts';
import { Schedule, type TargetId } from '../../../src/core/delivery/schedule/schedule.ts';
import { seedOf } from '../../support/seeds.ts';

const target = { topic: 1, partition: 0 } as TargetId;
const USERS = ['a', 'b'] as const;
const delegationOf = (user: string) => ({ runAs: { user, address: '' }, rights: [] });
const entryOf = (id: number) => ({ id, deliverAt: 1, offset: id, size: 1 });

test('each waiting message keeps its user through removals, assignments and snapshots', (t) => {
  const step = fc.tuple(
    fc.constantFrom('schedule', 'schedule', 'cancel', 'move', 'assign', 'restart'),
    fc.constantFrom(...USERS, undefined),
    fc.nat(20),
  );
  const property = fc.property(fc.array(step, { minLength: 30, maxLength: 80 }), (steps) => {
    const expected = new Map<number, string | undefined>();
    let schedule = new Schedule();
    let nextId = 0;
    for (const [action, user, number] of steps) {
      const id = [...expected.keys()][number % expected.size] ?? 0;
      if (action === 'schedule') {
        const entries = Array.from({ length: 1 + (number % 3) }, () => entryOf(nextId++));
        for (const entry of entries) expected.set(entry.id, user);
        schedule.apply({
          ...target,
          type: 'scheduled',
          entries: packEntries(entries),
          ...(user && { delegation: delegationOf(user) }),
        });
      } else if (action === 'cancel') schedule.apply({ ...target, type: 'cancelled', ...entryOf(id) });
      else if (action === 'move')
        schedule.apply({ ...target, type: 'moveStarted', entries: packEntries([entryOf(id)]) });
      else if (action === 'assign' && user !== undefined) {
        for (const [one, known] of expected) expected.set(one, known ?? user);
        schedule.apply({ ...target, type: 'target', nextId, epoch: 0, sequence: 0, assigned: delegationOf(user) });
      } else if (action === 'restart') {
        const records = structuredClone([...schedule.snapshot()]);
        schedule = new Schedule();
        for (const record of records) schedule.apply(record);
      }
      if (action === 'cancel' || action === 'move') expected.delete(id);
      const actual = [...expected.keys()].map((one) => schedule.target(target)?.senders.of(one)?.runAs.user);
      t.deepEqual(actual, [...expected.values()]);
      for (const one of USERS)
        t.is(schedule.senderMemory.messagesByUser.of(one), actual.filter((name) => name === one).length);
    }
    schedule.apply({ ...target, type: 'topicDeleted' });
    t.is(schedule.senderMemory.bytes, 0);
  });
  fc.assert(property, { seed: seedOf(1), numRuns: 100 });
});
