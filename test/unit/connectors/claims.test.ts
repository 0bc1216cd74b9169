/** The claims that source keys have on target keys, without a node. */
import test from 'ava';
import fc from 'fast-check';
import type { Offset, PartitionIndex } from '../../../src/model/ids.ts';
import { ClaimChanges, idOf } from '../../../src/plugins/worker/claims/changes.ts';
import { ClaimTable, OWNER_CHARS, type StoredClaim } from '../../../src/plugins/worker/claims/table.ts';
import type { Draft } from '../../../src/plugins/worker/publisher.ts';
import { seedOf } from '../../support/seeds.ts';

const nameOf = (letter: string) => letter.repeat(OWNER_CHARS);
const owner = fc.constantFrom(...[...'abcde'].map(nameOf));
const draft = (key: unknown, value: string | null, partition = 0): Draft => ({
  ...{ topic: 't', key: Buffer.from(`${key}`), value: value === null ? null : Buffer.from(value) },
  ...{ headers: [], timestamp: 0, partition: partition as PartitionIndex },
});

test('the table agrees with a map, reuses its room, and refuses only new claims', (t) => {
  const [table, model] = [new ClaimTable(1_024), new Map<string, StoredClaim>()];
  const claims = fc.record({
    owner,
    place: fc.nat(3).map((n) => `t ÿ${n}`),
    partition: fc.nat(1),
    offset: fc.maxSafeNat(),
  });
  let refused = 0;
  for (const [given, isRemoved] of fc.sample(fc.tuple(claims, fc.boolean()), { seed: seedOf(1), numRuns: 1_000 })) {
    const claim = { ...given } as StoredClaim;
    const wasKnown = model.delete(idOf(claim));
    if (!table.set(claim, isRemoved ? undefined : claim.offset)) t.false(wasKnown, `refusal ${++refused}`);
    else if (!isRemoved) model.set(idOf(claim), claim);
    for (const field of ['owner', 'place'] as const)
      t.deepEqual(
        [...table.find(field, claim[field])],
        [...model.values()].filter((one) => one[field] === claim[field]).reverse(),
      );
  }
  t.true(refused > 0 && refused < 500);
});

test('a growing target has a record for exactly the claimed keys, and none of an owner that has left', (t) => {
  const version = fc.record({
    owner,
    keys: fc.uniqueArray(fc.nat(3), { maxLength: 2 }),
    deletes: fc.nat(4),
    outranked: fc.nat(4),
  });
  const property = fc.property(fc.array(fc.array(version), { size: 'medium' }), (transactions) => {
    const [table, log] = [new ClaimTable(8_192), [] as (string | null)[]];
    const [target, model] = [new Map<string, string | null>(), new Map<string, { keys: number[]; value: string }>()];
    for (const [round, versions] of transactions.entries()) {
      const changes = new ClaimChanges(table, 0 as Offset, true);
      const steps = versions.flatMap(({ owner, keys, deletes, outranked }, index) => {
        const value = `${owner} ${round} ${index}`;
        model.set(owner, { keys: deletes === 0 ? [] : keys, value });
        const drafts = keys.map((key) => draft(key, deletes === 0 ? null : value, (round >> 2) % 3));
        return changes.replace(owner, drafts, outranked === 0);
      });
      for (const step of steps) {
        const value =
          typeof step.content === 'number' ? `${log[step.content]}` : step.content && `${step.content.value}`;
        table.set(step, value === null ? undefined : ((log.push(value) - 1) as Offset));
        if (step.isShown) target.set(`${step.place} ${step.partition}`, value);
      }
      for (let key = 0; key <= 3; key++) {
        const shown = [0, 1, 2].flatMap((partition) => target.get(`t ${key} ${partition}`) ?? []);
        const live = [...model.values()].flatMap(({ keys, value }) => (keys.includes(key) ? value : []));
        if (live.length > 0 && !shown.some((value) => live.includes(value))) return false;
        if (!shown.every((value) => live.some((one) => one[0] === value[0]))) return false;
      }
    }
    return true;
  });
  t.notThrows(() => fc.assert(property, { seed: seedOf(1), numRuns: 200 }));
});

test('a key that changes hands is written once, and expired or incomplete claims delete nothing', (t) => {
  const table = new ClaimTable(1_024);
  table.set({ owner: nameOf('a'), place: 't x', partition: 0 as PartitionIndex }, 5 as Offset);
  const shown = (changes: ClaimChanges, letter: string, key: string) =>
    changes
      .replace(nameOf(letter), [draft(key, letter)], false)
      .flatMap(({ isShown, place }) => (isShown ? place : []));
  const swap = new ClaimChanges(table, 0 as Offset, true);
  t.deepEqual([shown(swap, 'b', 'x'), shown(swap, 'a', 'y')], [['t x'], ['t y']]);
  t.deepEqual(shown(new ClaimChanges(table, 5 as Offset, true), 'a', 'y'), ['t x', 't y']);
  t.deepEqual(shown(new ClaimChanges(table, 6 as Offset, true), 'a', 'y'), ['t y']);
  t.deepEqual(shown(new ClaimChanges(table, 0 as Offset, false), 'a', 'y'), ['t y']);
});
