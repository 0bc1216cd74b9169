/** Reads the node's connectors from its settings file, or else from the value that the node was started with. */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { decodeText } from '../../base/text-file.ts';
import type { Problem } from '../../settings/config.ts';
import { connectorRules } from '../../settings/connectors.ts';
import type { Settings } from '../../settings/settings.ts';
import { type Definition, type DefinitionProblem, readDefinitions } from '../definition.ts';

export type ConnectorProblem = Problem & Pick<DefinitionProblem, 'isTolerated'>;

/** All nodes have the same file, so a definition that kept a node with data from restarting could stop a whole cluster. */
export const preventsStart = (problems: readonly ConnectorProblem[], { data }: Settings): boolean =>
  problems.some(({ isTolerated }) => !isTolerated) && !existsSync(join(data, 'node.json'));

export interface Entry {
  readonly where: string;
  readonly written: unknown;
  /** Undefined if it has problems. */
  readonly definition: Definition | undefined;
  readonly problems: readonly ConnectorProblem[];
}

/** Part of a definition outside `connectors`, as after a wrong indentation. No setting has such a name. */
const STRAY = /^connectors?\.|(^|\.)(from|to)\./;

interface Source {
  readonly json: string;
  locate(path: readonly string[]): string;
}

/** Only the problems that keep the connectors from being read count. Other settings are checked at the next start. */
async function readSource(file: string, hasRunning: boolean): Promise<Source | Problem[]> {
  const { readSettingsFile } = await import('../../settings/settings-file.ts');
  const text = await readFile(file)
    .then(decodeText)
    .catch((error: NodeJS.ErrnoException) => error);
  if (typeof text !== 'string')
    return [{ where: file, key: '', message: `the settings file cannot be read (${text.code ?? text.message})` }];
  const { given, problems, locate } = readSettingsFile(file, text);
  const own = problems.filter(({ key }) => key === '' || key.startsWith('connectors'));
  const stray = given.find(({ key }) => STRAY.test(key));
  if (stray)
    own.push({ where: stray.where, key: stray.key, message: 'unknown setting; nest connectors under "connectors:"' });
  // A tool may have truncated the file.
  else if (hasRunning && own.length === 0 && !given.some(({ key }) => key === 'connectors'))
    own.push({
      where: file,
      key: 'connectors',
      message: 'is missing; to remove all connectors, write "connectors: {}"',
    });
  const { value = null, where = file } = given.find(({ key }) => key === 'connectors') ?? {};
  const json = connectorRules.connectors.parse(value);
  if (json === undefined)
    own.push({ where, key: 'connectors', message: `must be ${connectorRules.connectors.allowed}` });
  return json === undefined || own.length > 0 ? own : { json, locate: (path) => locate(['connectors', ...path]) };
}

/** There are no entries if the file cannot be read or parsed. */
export async function readConnectors(
  settings: Settings,
  file: string | undefined,
  running: readonly Definition[] = [],
): Promise<{ entries?: Map<string, Entry>; problems: ConnectorProblem[] }> {
  const source =
    file === undefined
      ? { json: settings.connectors, locate: () => 'settings' }
      : await readSource(file, running.length > 0);
  if (Array.isArray(source)) return { problems: source };
  const given = JSON.parse(source.json || '{}');
  const entries = new Map<string, Entry>();
  for (const [name, result] of await readDefinitions(given, process.env, settings, running)) {
    const problems = (Array.isArray(result) ? result : []).map(({ path, ...rest }) => ({
      where: source.locate(path),
      key: ['connectors', ...path].join('.'),
      ...rest,
    }));
    const definition = Array.isArray(result) ? undefined : result;
    entries.set(name, { where: source.locate([name]), written: given[name], definition, problems });
  }
  return { entries, problems: [...entries.values()].flatMap(({ problems }) => problems) };
}
