/** Parses the YAML settings file into keys, values and line numbers. config.ts validates them. */
import { isMap, isScalar, isSeq, type Node, visit } from 'yaml';
import { rules } from './settings.ts';
import { parseYaml, suspiciousCharacter } from './yaml-file.ts';

/** One configuration error. */
export interface Problem {
  /** A file position such as `callboard.yaml:3`, an environment variable or a flag. */
  readonly where: string;
  readonly key: string;
  readonly message: string;
}
/** A setting as the user supplied it, before validation. */
export interface Given {
  readonly key: string;
  readonly value: unknown;
  readonly where: string;
}
export interface SettingsFile {
  readonly given: readonly Given[];
  /** YAML syntax errors and values that are not scalars. */
  readonly problems: readonly Problem[];
  /** The position of a nested key, or else of its nearest ancestor. */
  locate(path: readonly string[]): string;
}

function hasAlias(node: Node): boolean {
  let found = false;
  visit(node, {
    Alias() {
      found = true;
    },
  });
  return found;
}

/** A header is text, so `0123`, `1.10` and `True` keep their spelling. */
function keepHeaderSpellings(connectors: Node): void {
  visit(connectors, {
    Pair(_, { key, value }) {
      for (const header of String(key) === 'headers' && isMap(value) ? value.items : [])
        if (isScalar(header.value) && ['number', 'boolean'].includes(typeof header.value.value))
          header.value.value = header.value.source;
    },
  });
}

/** No setting is named `from` or `to`. */
const isConnector = (node: unknown): boolean => isMap(node) && (node.has('from') || node.has('to'));

/** Flattens the file to dotted keys, so `a: {b: 1}` and `a.b: 1` are equivalent. */
export function readSettingsFile(name: string, source: string): SettingsFile {
  const { document, errors, where } = parseYaml(name, source);
  const problems: Problem[] = errors.map((error) => ({ ...error, key: '' }));
  const given: Given[] = [];
  const walk = (node: unknown, path: string, at: number | undefined): void => {
    if (path === 'connectors' && isMap(node)) {
      keepHeaderSpellings(node);
      try {
        given.push({ key: path, value: node.toJS(document), where: where(at) });
      } catch {
        // The parser's message would quote the alias, which may be a password that starts with *.
        problems.push({
          where: where(at),
          key: path,
          message: 'has an alias without an anchor; quote a value that starts with *',
        });
      }
    } else if (path !== '' && isMap(node) && node.items.some(({ value }) => isConnector(value))) {
      problems.push({ where: where(at), key: '', message: `${path} is not a setting; did you mean connectors?` });
    } else if (isMap(node) && Object.hasOwn(rules, path)) {
      // The map's keys may be parts of a password.
      problems.push({ where: where(at), key: path, message: 'cannot be a map; quote a value that starts with {' });
    } else if (isMap(node)) {
      for (const { key, value } of node.items) {
        const keyAt = isScalar(key) ? key.range?.[0] : at;
        walk(value, path === '' ? String(key) : `${path}.${key}`, keyAt);
      }
    } else if (isScalar(node) && path !== '') {
      const message = suspiciousCharacter(node.value);
      if (message === undefined) given.push({ key: path, value: node.value, where: where(at) });
      else problems.push({ where: where(at), key: path, message });
    } else if (isSeq(node) && path !== '' && (node.items.every(isScalar) || (path === 'plugins' && !hasAlias(node)))) {
      given.push({ key: path, value: node.toJSON(), where: where(at) });
    } else if (node !== null || path !== '') {
      const message =
        path === '' ? 'must be a map of settings' : 'must be one value or a list of values, with no alias';
      problems.push({ where: where(at), key: path, message });
    }
  };
  if (errors.length === 0) walk(document.contents, '', undefined);
  const locate = (path: readonly string[]): string => {
    let node: unknown = document.contents;
    let at: number | undefined;
    for (const name of path) {
      const item = isMap(node) ? node.items.find(({ key }) => String(key) === name) : undefined;
      if (isScalar(item?.key)) at = item.key.range?.[0];
      node = item?.value;
    }
    return where(at);
  };
  return { given, problems, locate };
}
