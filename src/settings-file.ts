/** Parses the YAML settings file into keys, values and line numbers. config.ts validates them. */
import { isMap, isScalar, LineCounter, parseDocument } from 'yaml';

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
}

/** Flattens the file to dotted keys, so `a: {b: 1}` and `a.b: 1` are equivalent. */
export function readSettingsFile(name: string, source: string): SettingsFile {
  const problems: Problem[] = [];
  const lines = new LineCounter();
  const document = parseDocument(source, { lineCounter: lines, prettyErrors: false });
  const where = (at: number | undefined): string => `${name}:${at === undefined ? 1 : lines.linePos(at).line}`;
  for (const error of document.errors)
    problems.push({ where: where(error.pos[0]), key: '', message: `not YAML: ${error.message}` });
  const given: Given[] = [];
  const walk = (node: unknown, path: string, at: number | undefined): void => {
    if (isMap(node)) {
      for (const { key, value } of node.items) {
        const keyAt = isScalar(key) ? key.range?.[0] : at;
        walk(value, path === '' ? String(key) : `${path}.${key}`, keyAt);
      }
    } else if (isScalar(node) && path !== '') {
      given.push({ key: path, value: node.value, where: where(at) });
    } else if (node !== null || path !== '') {
      const message = path === '' ? 'must be a map of settings' : 'must be one value: no list, no alias, not empty';
      problems.push({ where: where(at), key: path, message });
    }
  };
  if (document.errors.length === 0) walk(document.contents, '', undefined);
  return { given, problems };
}
