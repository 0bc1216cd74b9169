import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { VersionedMap } from '../../../src/core/access/versioned-map.ts';
import { seedOf } from '../../support/seeds.ts';

test('every version keeps the entries that a copied map would have', (t) => {
  const random = new SeededRandom(seedOf(1));
  let [map, model] = [new VersionedMap<number>(), new Map<string, number>()];
  const versions = [];
  for (let version = 0; version < 600; version++) {
    const change = () => [String(random.below(400)), random.chance(0.3) ? null : random.below(3)] as const;
    const changes = new Map(Array.from({ length: random.below(8) }, change));
    [map, model] = [map.with(changes), new Map(model)];
    for (const [key, value] of changes)
      if (value === null) model.delete(key);
      else model.set(key, value);
    versions.push({ map, model });
  }
  const keys = Array.from({ length: 400 }, (_, key) => String(key));
  const describe = (one: VersionedMap<number> | Map<string, number>): string =>
    JSON.stringify([
      one.size,
      keys.map((key) => one.has(key) && one.get(key)),
      [...one].sort(),
      [...one.keys()].sort(),
      [...one.values()].sort(),
    ]);
  for (const { map, model } of versions) t.is(describe(map), describe(model));
});
