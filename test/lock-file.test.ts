/** When npm resolves a package again, it omits the platform builds that its registry lacks, and `npm ci` then fails. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { manifest, semver, tooNewIn } from './support/engines.ts';
import { root } from './support/source.ts';

test('the lock file lists the optional packages of every platform', (t) => {
  const packages: Record<string, { optionalDependencies?: object }> = JSON.parse(
    readFileSync(join(root, 'package-lock.json'), 'utf8'),
  ).packages;
  const locked = new Set(Object.keys(packages).map((path) => path.split('node_modules/').at(-1)));
  const optional = Object.values(packages).flatMap(({ optionalDependencies = {} }) =>
    Object.keys(optionalDependencies),
  );
  t.deepEqual(
    optional.filter((name) => !locked.has(name)),
    [],
    'restore these entries of package-lock.json',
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
