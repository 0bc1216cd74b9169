/** Compares the subscription trie and the name tree with the plain matching rule. */
import test from 'ava';
import fc from 'fast-check';
import { SubscriptionTable } from '../../../src/core/routing/subscription-table.ts';
import { filterMatches, isFilter } from '../../../src/model/mqtt/topics.ts';
import { seedOf } from '../../support/seeds.ts';

const LEVELS = ['a', 'b', '', '$s', '__proto__'];
const path = (...levels: string[]) =>
  fc.array(fc.constantFrom(...levels), { minLength: 1, maxLength: 3 }).map((parts) => parts.join('/'));
const names = path(...LEVELS);
const filters = path(...LEVELS, '+', '#').filter(isFilter);
const SEEDED = { seed: seedOf(1883), numRuns: 50 };

test('filters match as in the examples of section 4.7 [MQTT-4.7.1-1] [MQTT-4.7.1-2] [MQTT-4.7.2-1]', (t) => {
  const matches = (pair: string): boolean => filterMatches(...(pair.split(' ') as [string, string]));
  for (const pair of ['sport/# sport', 'sport/+ sport/', '+/+ /finance', '# /', '$SYS/# $SYS/a', 'a/+/c a/$b/c'])
    t.true(matches(pair), pair);
  for (const pair of ['sport/+ sport', '+ /finance', '# $SYS/a', '+/a $SYS/a', 'a A', 'a a/', 'a/+/# a'])
    t.false(matches(pair), pair);
  for (const filter of ['', 'a#', 'a/#/b', '#/', 'a+', '+a', '++', '##']) t.false(isFilter(filter), filter);
});

test('the subscription table agrees with a list after any changes, and frees all its memory', (t) => {
  const steps = fc.array(fc.tuple(fc.nat(2), filters, fc.nat(2), names), { minLength: 200, maxLength: 200 });
  const property = fc.property(steps, (changes) => {
    const clients = [0, 1, 2].map(() => ({
      firstSubscription: 0,
      subscriptionCount: 0,
      ids: new Map<string, number>(),
    }));
    const table = new SubscriptionTable<(typeof clients)[number]>();
    for (const [id, [index, filter, action, name]] of changes.entries()) {
      const client = clients[index] as (typeof clients)[number];
      t.is(table.has(client, filter), client.ids.has(filter));
      if (action === 0) {
        table.delete(client, filter);
        client.ids.delete(filter);
      } else {
        table.set(client, { filter, options: 0, id });
        client.ids.set(filter, id);
      }
      const found: number[] = [];
      table.match(name.split('/'), (_client, _options, matched) => found.push(matched));
      const expected = clients.flatMap(({ ids }) =>
        [...ids].filter(([one]) => filterMatches(one, name)).map(([, one]) => one),
      );
      t.is(found.sort().join(), expected.sort().join());
    }
    for (const client of clients) {
      t.is(
        table
          .of(client)
          .map(({ filter }) => filter)
          .join(),
        [...client.ids.keys()].join(),
      );
      table.clear(client);
    }
    t.is(table.bytes, 0);
  });
  fc.assert(property, SEEDED);
});
