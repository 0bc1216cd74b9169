/** Which ACL rules a mirror copies. */
import test from 'ava';
import fc from 'fast-check';
import { planRules } from '../../../src/core/access/mirrored-rules.ts';
import { permits } from '../../../src/core/access/rules.ts';
import type { AclRule } from '../../../src/model/access/access.ts';
import { seedOf } from '../../support/seeds.ts';

function rule(text: string) {
  const [effect, user, action, type, name = ''] = text.split(' ');
  const prefix = name.length > 1 && name.endsWith('*');
  return { effect, user, action, type, address: '*', prefix, name: prefix ? name.slice(0, -1) : name } as AclRule;
}

const NAMES = ['a1', 'a2', 'a3', 'b1', 'c'];
const WORDS = [
  ['allow', 'allow', 'deny'],
  ['ann', 'bob', '*'],
  ['read', 'all'],
  ['topic', 'topic', 'group'],
  [...NAMES, '*', 'a*', 'b*'],
];
const ruleSets = fc.array(
  fc.tuple(...WORDS.map((words) => fc.constantFrom(...words))).map((words) => rule(words.join(' '))),
);
const RUNS = { seed: seedOf(1), numRuns: 2_000 };
const SCOPE = { topics: ['a1', 'a2'], groups: ['a1'], following: ['a1', 'a2'], promoted: [], copied: [] };
const STAGED = { following: ['a2'], promoted: ['a1'] };

const copy = (rules: AclRule[], scope = {}) => [...planRules(rules, { ...SCOPE, ...scope }).wanted.values()];
const mayRead = (rules: AclRule[], name: string, type: 'topic' | 'group' = 'topic') =>
  permits(
    rules.filter(({ user }) => user === 'ann' || user === '*'),
    { user: 'ann' },
    'read',
    { type, name },
  );

test('a copy grants what its source does on mirrored names, and no more on others', (t) => {
  const holds = (source: AclRule[]) =>
    (['topic', 'group'] as const).every((type) =>
      NAMES.every((name) => {
        const [here, there] = [mayRead(copy(source), name, type), mayRead(source, name, type)];
        return name === 'a1' ? here === there : there || !here;
      }),
    );
  t.notThrows(() => fc.assert(fc.property(ruleSets, holds), RUNS));
});

test('a promoted topic keeps its rights, while the others follow the source', (t) => {
  function holds(first: AclRule[], second: AclRule[]) {
    let copied = copy(first);
    return [[...first, ...second], second, [], first].every((source) => {
      copied = copy(source, { ...STAGED, copied });
      return mayRead(copied, 'a1') === mayRead(first, 'a1') && mayRead(copied, 'a2') === mayRead(source, 'a2');
    });
  }
  t.notThrows(() => fc.assert(fc.property(ruleSets, ruleSets, holds), RUNS));
});

test('only the users of a promoted topic keep their groups, with the limits on them', (t) => {
  const kept = ['allow ann read group *', 'deny ann read group c', 'allow ann read topic a1'].map(rule);
  t.deepEqual(copy([], { ...STAGED, copied: [...kept, rule('allow bob read group a1')] }), kept);
});

test('a deny rule for a principal that is named differently here still limits the copy', (t) => {
  const all = rule('allow * read topic *');
  t.false(mayRead(copy([all, rule('deny CN=ann,OU=x read topic c')]), 'c'));
  const { wanted, notes } = planRules([all, { ...rule('deny * read topic c'), problem: 'Group:interns' }], SCOPE);
  t.is(wanted.size, 0);
  t.regex(notes.join(), /Group:interns.*a deny rule that limits it/);
});
