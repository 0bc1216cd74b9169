/** Collects the names that programs depend on: exports, settings, CLI flags, JSON keys and metrics. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { callboard, type TestNode } from '../node.ts';
import { keyPaths, type Names, unique } from './compare.ts';
import { restoreFolder } from './fixtures.ts';

/** Exported values, class members and types. Types do not exist at run time, so they are read from the source. */
export async function exportedNames(file: string): Promise<string[]> {
  const values = Object.entries<{ prototype?: object }>(await import(pathToFileURL(file).href));
  const members = values.flatMap(([name, { prototype = {} }]) => [
    name,
    ...Object.getOwnPropertyNames(prototype).map((member) => `${name}.${member}`),
  ]);
  const statements = /^export (?:(?:type )?\{([^}]*)\}|(?:interface|type) (\w+))/gm;
  const declared = [...readFileSync(file, 'utf8').matchAll(statements)].flatMap(
    ([, list, name]) => (list ?? name)?.match(/\w+(?=\s*(,|$))/g) ?? [],
  );
  return unique([...members, ...declared]);
}

export const settingNames = (settings: readonly { key: string; flag: string; environment: string }[]): string[] =>
  settings.map(({ key, flag, environment }) => `${key} ${flag} ${environment}`);

/** Key paths of JSON lines. Lines that have a `row` or `kind` tag are listed under it. */
export function jsonKeys(output: string): string[] {
  const values = output
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  return unique(values.flatMap((value) => keyPaths(value, value.row ?? value.kind ?? '')));
}

const COMMANDS = [
  'group describe consumer',
  'status',
  'config',
  'topic create cli --partitions 1 --set durability=interval',
  'topic alter cli --partitions 2',
  'pub cli hello --key k --header a=b --partition 0',
  'sub cli --from beginning --count 1 --group cli',
  'topic list',
  'topic describe cli',
  'group list',
  'group reset cli --topic cli --to beginning --dry-run',
  'group delete cli',
  'topic delete cli --yes',
];

/** The `--json` keys and exit code of every command, and the flags that these command lines do not use. */
export async function cliNames(bin: string, node: TestNode): Promise<Names> {
  const run = async (...args: string[]): Promise<string[]> => {
    const { code, stdout, stderr } = await callboard([...args, '--json'], { bin, server: node.server });
    if (stdout === '') throw new Error(`${args.join(' ')} printed nothing: ${stderr}`);
    return [`exit ${code}`, ...jsonKeys(stdout)];
  };
  const names: Names = {};
  for (const command of COMMANDS) names[command] = await run(...command.split(' '));
  names.start = jsonKeys(node.output.split('\n').find((line) => line.startsWith('{"version"')) ?? '');
  for (const command of ['pub', 'sub', 'group reset', 'log dump']) {
    const { stdout } = await callboard([...command.split(' '), '--help'], { bin });
    names[`${command} --help`] = unique(stdout.match(/(?<=^ {2}(-\w, )?)--[a-z-]+/gm) ?? []);
  }
  const folder = restoreFolder();
  try {
    names['log dump'] = await run('log', 'dump', folder, '--entries', '--records', '--journal');
    names['log verify'] = await run('log', 'verify', folder);
    writeFileSync(join(folder, 'partitions/64/manifest'), 'corrupt');
    names['log verify, corrupt manifest'] = await run('log', 'verify', folder);
  } finally {
    rmSync(folder, { recursive: true });
  }
  return names;
}

/** Metric names with their types and labels. */
export function metricNames(metrics: string): string[] {
  const labels = [...metrics.matchAll(/^(\w+)\{(.*)\}/gm)].flatMap(
    ([, name, pairs]) => pairs?.match(/\w+(?==")/g)?.map((label) => `${name}{${label}}`) ?? [],
  );
  return unique([...(metrics.match(/(?<=^# TYPE ).*/gm) ?? []), ...labels]);
}

/** The metrics, and the keys of the health responses. */
export async function httpNames(node: TestNode): Promise<Names> {
  const get = async (path: string) => (await fetch(`http://127.0.0.1:${node.adminPort}${path}`)).text();
  return {
    '/metrics': metricNames(await get('/metrics')),
    '/health/live': jsonKeys(await get('/health/live')),
    '/health/ready': jsonKeys(await get('/health/ready')),
  };
}
