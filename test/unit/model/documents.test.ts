/** The pools of the metadata store, the shares of users, and the history of changes. */
import test from 'ava';
import type { Allowance } from '../../../src/model/access/access.ts';
import { Documents } from '../../../src/model/metadata/documents.ts';

const LARGE = JSON.stringify('x'.repeat(100_000));

/** Returns the message of a refusal. */
function write(
  documents: Documents,
  namespace: string,
  key: string,
  json: string | null,
  allowance?: Allowance,
): string | null {
  const record = documents.decide(namespace, [{ key, json }], allowance);
  if (record.ok) documents.apply(record.value);
  return record.ok ? null : record.fault.message;
}

/** Returns how many large documents have fitted. */
function fill(documents: Documents, namespace: string, prefix: string, allowance?: Allowance): number {
  let count = 0;
  while (write(documents, namespace, `${prefix}${count}`, LARGE, allowance) === null) count++;
  for (let small = 0; write(documents, namespace, `${prefix}small-${small}`, '1', allowance) === null; ) small++;
  return count;
}

const POOLS = [
  ['auth', 'user/'],
  ['auth', 'rule/'],
  ['auth', 'ban/'],
  ['auth', 'topic/'],
  ['remote-tier', ''],
  ['actors-in-use', ''],
  ['plugin-state/counter', ''],
  ['schemas', ''],
  ['last-uses', ''],
  ['logins', ''],
  ['named-queues', ''],
] as const;

test('each pool has its room although the others are full', (t) => {
  const documents = new Documents();
  for (const [namespace, prefix] of POOLS)
    t.is(fill(documents, namespace, prefix), fill(new Documents(), namespace, prefix));
});

test('a store that an earlier release has filled accepts a ban, and can shrink', (t) => {
  const documents = new Documents();
  const written = Array.from({ length: 83 }, (_, index) => ({ key: `topic/${index}`, json: LARGE, version: 1 }));
  documents.apply({ type: 'documents', namespace: 'auth', version: 1, written, deleted: [] });
  t.is(write(documents, 'auth', 'ban/user/a', '{}'), null);
  t.regex(write(documents, 'auth', 'topic/new', '1') ?? '', /full .* topic modes/);
  t.is(write(documents, 'auth', 'topic/0', '1'), null);
  t.is(write(documents, 'auth', 'topic/1', null), null);
});

test('the head of a remote log can grow in a full pool', (t) => {
  const documents = new Documents();
  fill(documents, 'remote-tier', '');
  t.is(write(documents, 'remote-tier', 'small-0', '1'.repeat(500)), null);
});

test('a user fills only its share, also after a snapshot, and gets back what it deletes', (t) => {
  const original = new Documents();
  const greedy = { user: 'greedy', share: 0.5 };
  t.is(fill(original, 'named-queues', 'a', greedy), 41);
  const documents = new Documents();
  for (const record of original.snapshot()) documents.apply(record);
  t.regex(write(documents, 'group-limits', 'b', LARGE, greedy) ?? '', /user greedy may have .* auth\.userShare/);
  t.is(write(documents, 'group-limits', 'c', LARGE, { user: 'other', share: 0.5 }), null);
  t.is(write(documents, 'named-queues', 'a0', null, greedy), null);
  t.is(write(documents, 'group-limits', 'b', LARGE, greedy), null);
  t.not(documents.checkCount('group-limits', 'd', 4, { ...greedy, share: 0.25 }), null);
  t.is(documents.checkCount('group-limits', 'd', 4, greedy), null);
});

test('a reader that is far behind, or behind a snapshot, gets no changes', (t) => {
  const documents = new Documents();
  for (let index = 0; index < 100; index++) write(documents, 'auth', `user/${index}`, '1');
  t.deepEqual(
    documents.changesSince('auth', 99)?.written.map(({ key }) => key),
    ['user/99'],
  );
  t.is(documents.changesSince('auth', 1), null);
  const restored = new Documents();
  for (const record of documents.snapshot()) restored.apply(record);
  t.is(restored.changesSince('auth', 99), null);
});

test('the room for accounts and rules follows the heap, between 8 and 64 MiB', (t) => {
  const mibFor = (namespace: string, prefix: string, roomMib: number): number => {
    const documents = new Documents();
    for (let count = 0; ; count++) {
      const decision = documents.decide(
        namespace,
        [{ key: prefix + count, json: LARGE }],
        undefined,
        roomMib * 2 ** 20,
      );
      if (!decision.ok) return Math.round(documents.chars / 2 ** 20);
      documents.apply(decision.value);
    }
  };
  for (const prefix of ['user/', 'rule/'])
    t.deepEqual(
      [20, 300, 4_000].map((room) => mibFor('auth', prefix, room)),
      [8, 18, 64],
    );
  t.is(mibFor('schemas', '', 4_000), 8);
});
