/** Declares tests that cannot run everywhere. A test that cannot run is reported as skipped, with the reason. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import test, { type TestFn } from 'ava';
import { PREVIOUS_RELEASE } from './check-out.ts';
import { findPostgres, findProgram } from './find-program.ts';
import { checkStageHas } from './stage.ts';

/** Returns why a need is not met, or null if it is. */
type Probe = () => string | null;

const given =
  (isMet: boolean, reason: string): Probe =>
  () =>
    isMet ? null : reason;

/** With `variable` set, a missing program is an error. */
const installed =
  (name: string, variable: string, isInstalled: () => unknown): Probe =>
  () => {
    if (isInstalled()) return null;
    if (process.env[variable] !== undefined) throw new Error(`${variable} is set, but ${name} is not installed`);
    return `${name} is not installed`;
  };

const program = (name: string, variable: string) => installed(name, variable, () => findProgram(name));

const python = (modules: string, variable: string) =>
  installed(`Python's ${modules}`, variable, () => spawnSync('python3', ['-c', `import ${modules}`]).status === 0);

const canLoad = (name: string): boolean =>
  spawnSync(process.execPath, ['-e', `import('${name}')`], { cwd: import.meta.dirname }).status === 0;

/** The flags with which `unshare` works for the present user. */
export const AS_ROOT = process.getuid?.() === 0 ? [] : ['--map-root-user'];

const PROBES = {
  linux: given(process.platform === 'linux', 'needs Linux'),
  posix: given(process.platform !== 'win32', 'does not run on Windows'),
  // Maven downloads Hadoop.
  hdfs: program('mvn', 'REQUIRE_HDFS'),
  history: () =>
    spawnSync('git', ['cat-file', '-e', `${PREVIOUS_RELEASE}^{commit}`], { cwd: import.meta.dirname }).status === 0
      ? null
      : 'needs the Git history',
  aioquic: python('aioquic', 'REQUIRE_AIOQUIC'),
  chromium: program('chromium', 'REQUIRE_CHROMIUM'),
  duckdb: python('duckdb', 'REQUIRE_DUCKDB'),
  haproxy: program('haproxy', 'REQUIRE_PROXIES'),
  helm: program('helm', 'REQUIRE_HELM'),
  java: program('mvn', 'REQUIRE_JAVA'),
  librdkafka: python('confluent_kafka', 'REQUIRE_LIBRDKAFKA'),
  paho: python('paho.mqtt', 'REQUIRE_PAHO'),
  mosquitto: program('mosquitto', 'REQUIRE_MOSQUITTO'),
  namespaces: installed(
    'support for namespaces',
    'REQUIRE_HOSTS',
    () => spawnSync('unshare', [...AS_ROOT, '--net', '--pid', '--fork', '--mount-proc', 'true']).status === 0,
  ),
  nats: program('nats-server', 'REQUIRE_NATS'),
  nginx: program('nginx', 'REQUIRE_PROXIES'),
  openssl: program('openssl', 'REQUIRE_OPENSSL'),
  pgbouncer: program('pgbouncer', 'REQUIRE_PGBOUNCER'),
  postgres: installed('PostgreSQL', 'REQUIRE_POSTGRES', findPostgres),
  prometheus: program('prometheus', 'REQUIRE_PROMETHEUS'),
  quic: installed('@matrixai/quic', 'REQUIRE_AIOQUIC', () => canLoad('@matrixai/quic')),
  // micromamba downloads RabbitMQ.
  rabbitmq: program('micromamba', 'REQUIRE_RABBITMQ'),
  serializers: python('confluent_kafka, fastavro, google.protobuf', 'REQUIRE_LIBRDKAFKA'),
  volumes: installed(
    'loop devices with mkfs.xfs and mkfs.btrfs, as root,',
    'REQUIRE_VOLUMES',
    () => process.getuid?.() === 0 && ['/dev/loop-control', '/sbin/mkfs.xfs', '/sbin/mkfs.btrfs'].every(existsSync),
  ),
  weed: program('weed', 'REQUIRE_WEED'),
};

export type Need = keyof typeof PROBES;

const reasons = new Map<Need, string | null>();

/** Returns why the first unmet need is not met, or null if all are. */
export function missing(...all: readonly (Need | undefined)[]): string | null {
  for (const need of all.filter((one) => one !== undefined)) {
    if (need !== 'linux' && need !== 'posix')
      checkStageHas(need === 'quic' ? 'an optional package' : 'an outside program');
    if (!reasons.has(need)) reasons.set(need, PROBES[need]());
    const reason = reasons.get(need);
    if (reason) return reason;
  }
  return null;
}

const ignore = (): void => undefined;
const ignoredHook = Object.assign(() => undefined, { always: ignore });
const IGNORED_HOOKS = { before: ignore, beforeEach: ignore, after: ignoredHook, afterEach: ignoredHook };

/** Returns `test` if there is no reason, and otherwise a replacement that reports tests as skipped and drops hooks. */
export function unless<Context = unknown>(reason: string | null): TestFn<Context> {
  if (reason === null) return test as TestFn<Context>;
  const skipping = () => Object.assign((title: string) => test.skip(`${title} (${reason})`, ignore), IGNORED_HOOKS);
  return Object.assign(skipping(), { serial: skipping(), macro: test.macro }) as unknown as TestFn<Context>;
}

/**
 * Replaces `test` for one test, as in `needs('nats').serial('title', …)`, or for a file and its hooks, as in
 * `const test = needs('postgres')`. An undefined need is always met, for tables in which only some rows have one.
 */
export const needs = <Context = unknown>(...all: readonly (Need | undefined)[]): TestFn<Context> =>
  unless(missing(...all));
