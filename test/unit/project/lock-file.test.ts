/**
 * The lock file installs on every platform. When npm resolves a package, it omits the platform builds that its registry
 * lacks, and `npm ci` then fails. Do not restore them by hand: choose a version of which the registry has every build.
 * For that reason `overrides` in package.json takes QUIC's macOS and Windows builds from 1.2.12, whose native interface
 * is that of 2.0.9. Overrides apply only to a clone, not to an installed package.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { manifest, semver, tooNewIn } from '../../support/engines.ts';
import { root } from '../../support/source.ts';

const packages: Record<string, { optionalDependencies?: object; integrity?: string; resolved?: string; link?: true }> =
  JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8')).packages;

test('the lock file lists the optional packages of every platform', (t) => {
  const locked = new Set(Object.keys(packages).map((path) => path.split('node_modules/').at(-1)));
  const optional = Object.values(packages).flatMap(({ optionalDependencies = {} }) =>
    Object.keys(optionalDependencies),
  );
  t.deepEqual(
    optional.filter((name) => !locked.has(name)),
    [],
    'choose a version that has these builds',
  );
});

test('every locked package has a checksum, and names no registry but the public one', (t) => {
  const fetched = Object.entries(packages).filter(([path, { link }]) => path.includes('node_modules/') && !link);
  t.deepEqual(
    fetched.filter(
      ([, { integrity, resolved }]) => !integrity || resolved?.startsWith('https://registry.npmjs.org/') === false,
    ),
    [],
  );
});

test('every package of an installation supports the oldest Node that this one does', (t) => {
  t.deepEqual(
    tooNewIn(root),
    [],
    "light-my-request is pinned for this reason: fastify's newest needs Node 22 through cookie",
  );
});

test('every runtime dependency has an upper bound, because a major version may need a newer Node', (t) => {
  const ranges = Object.entries<string>({ ...manifest.dependencies, ...manifest.optionalDependencies });
  t.deepEqual(
    ranges.filter(([, range]) => semver.satisfies('9999.0.0', range)),
    [],
  );
});

for (const [name, reason] of Object.entries({
  '@msgpack/msgpack': '3.1.5 refuses to decode the keys constructor and prototype, which stored maps may have',
  jsonata: 'connectors adapt its syntax tree, in which 2.3.4 changes the operators ?? and ?:',
}))
  test(`an installation gets the tested version of ${name}`, (t) => {
    t.regex(manifest.dependencies[name], /^[\d.]+$/, reason);
  });

test("the clone's own Node is an exact version of Node 26", (t) => {
  const pinned = Object.entries(packages['bin/tools/node']?.optionalDependencies ?? {});
  t.not(pinned.length, 0);
  for (const [name, version] of pinned)
    t.true(semver.satisfies(version, '26') && semver.satisfies(version, manifest.engines.node), name);
});

test('engines excludes the versions whose JSON.parse misreads escaped keys', (t) => {
  for (const version of ['23.0.0', '24.0.0', '24.22.0', '25.9.0', '26.0.0', '26.12.0'])
    t.false(semver.satisfies(version, manifest.engines.node), version);
});
