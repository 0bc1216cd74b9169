/** Declares tests that need an outside program or the long size. A test that cannot run is reported as skipped, with the reason. */
import { spawnSync } from 'node:child_process';
import test, { type ExecutionContext } from 'ava';
import { LONG } from './long.ts';

const python = (module: string) => ({ probe: ['python3', '-c', `import ${module}`], name: `Python's ${module}` });
const program = (name: string, ...args: string[]) => ({ probe: [name, ...args], name });

/** With `REQUIRE_<KEY>` set, a missing program is an error. */
const PROGRAMS = {
  aioquic: python('aioquic'),
  chromium: program('chromium', '--version'),
  librdkafka: python('confluent_kafka'),
  nats: program('nats-server', '--version'),
  openssl: program('openssl', 'version'),
  prometheus: program('prometheus', '--version'),
  weed: program('weed', 'version'),
};

/** `long` stands for `TEST_LONG=1`. */
export type Need = keyof typeof PROGRAMS | 'long';

const reasons = new Map<Need, string | null>([['long', LONG ? null : 'runs with TEST_LONG=1']]);

/** Returns why a need is not met, or null if it is. */
export function missing(need: Need): string | null {
  if (!reasons.has(need) && need !== 'long') {
    const { name, probe } = PROGRAMS[need];
    const [command = '', ...args] = probe;
    const isInstalled = spawnSync(command, args, { stdio: 'ignore', timeout: 60_000 }).status === 0;
    const variable = `REQUIRE_${need.toUpperCase()}`;
    if (!isInstalled && process.env[variable] !== undefined)
      throw new Error(`${variable} is set, but ${name} is not installed`);
    reasons.set(need, isInstalled ? null : `${name} is not installed`);
  }
  return reasons.get(need) ?? null;
}

type Declare = (title: string, run: (t: ExecutionContext) => void | Promise<void>) => void;

/** Returns a replacement for `test` and `test.serial`: `needs('nats').serial('title', async (t) => …)`. */
export function needs(...all: readonly Need[]): Declare & { readonly serial: Declare } {
  const reason = all.map(missing).find((one) => one !== null);
  const declare =
    (base: typeof test | typeof test.serial): Declare =>
    (title, run) =>
      reason === undefined ? base(title, run) : base.skip(`${title} (${reason})`, run);
  return Object.assign(declare(test), { serial: declare(test.serial) });
}
