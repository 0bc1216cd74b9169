/** Parses the YAML settings file into keys, values and line numbers. config.ts validates them. */
import { isMap, isScalar, isSeq, LineCounter, parseDocument, type YAMLError } from 'yaml';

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

const ZERO_WIDTH = /[\u200b\u2060\ufeff]/g;
/** The indentation, key and separator of a line, or the space before a comment or line end. */
const LAYOUT = /^[\p{Zs}\t]*(?:[\w.]+\p{Zs}*:\p{Zs}*)?|(?<!\p{Zs})\p{Zs}+(?=#[^"'\n]*$|$)/gmu;

/**
 * Repairs what editors and web pages add: CR line ends, zero-width characters, and non-breaking spaces around keys and
 * values. Spaces inside a value are kept, since a path may contain them.
 */
function normalize(source: string): string {
  return source
    .replace(/\r\n?/g, '\n')
    .replace(ZERO_WIDTH, '')
    .replace(LAYOUT, (layout) => layout.replace(/\p{Zs}/gu, ' '));
}

/** Explains characters that would otherwise silently become part of a path or host name. */
function suspiciousCharacter(value: unknown): string | undefined {
  if (typeof value !== 'string') return undefined;
  if (value.includes('\ufffd')) return 'is not valid UTF-8; save the file as UTF-8';
  return /^[“”„‘’]/.test(value) ? `starts with the typographic quote ${value[0]}; use " or '` : undefined;
}

const QUOTE_IT = 'put the value in single quotes';
/** The parser's messages for these errors can quote the text, which may be a secret. */
const SYNTAX_ERRORS: Partial<Record<YAMLError['code'], string>> = {
  BAD_ALIAS: `a value starts with * or &; ${QUOTE_IT}`,
  BAD_DIRECTIVE: 'a line starts with an invalid directive',
  BAD_DQ_ESCAPE: `a backslash starts an invalid escape sequence; ${QUOTE_IT}`,
  BAD_SCALAR_START: `a value starts with a reserved character; ${QUOTE_IT}`,
  TAG_RESOLVE_FAILED: `a value starts with ! and is not a known tag; ${QUOTE_IT}`,
  UNEXPECTED_TOKEN: `unexpected text; check the indentation, or ${QUOTE_IT} if it starts with a symbol`,
};

const describeSyntaxError = ({ code, message }: YAMLError): string => SYNTAX_ERRORS[code] ?? message;

/** Flattens the file to dotted keys, so `a: {b: 1}` and `a.b: 1` are equivalent. */
export function readSettingsFile(name: string, source: string): SettingsFile {
  const problems: Problem[] = [];
  const lines = new LineCounter();
  const document = parseDocument(normalize(source), { lineCounter: lines, prettyErrors: false });
  const where = (at: number | undefined): string => `${name}:${at === undefined ? 1 : lines.linePos(at).line}`;
  // An unknown tag is only a warning to the parser, but it would turn the password !abc into an empty one.
  const errors = [...document.errors, ...document.warnings.filter(({ code }) => code === 'TAG_RESOLVE_FAILED')];
  for (const error of errors)
    problems.push({ where: where(error.pos[0]), key: '', message: `not YAML: ${describeSyntaxError(error)}` });
  const given: Given[] = [];
  const walk = (node: unknown, path: string, at: number | undefined): void => {
    if (isMap(node)) {
      for (const { key, value } of node.items) {
        const keyAt = isScalar(key) ? key.range?.[0] : at;
        walk(value, path === '' ? String(key) : `${path}.${key}`, keyAt);
      }
    } else if (isScalar(node) && path !== '') {
      const message = suspiciousCharacter(node.value);
      if (message === undefined) given.push({ key: path, value: node.value, where: where(at) });
      else problems.push({ where: where(at), key: path, message });
    } else if (isSeq(node) && path !== '' && node.items.every(isScalar)) {
      given.push({ key: path, value: node.toJSON(), where: where(at) });
    } else if (node !== null || path !== '') {
      const message =
        path === '' ? 'must be a map of settings' : 'must be one value or a list of values, with no alias';
      problems.push({ where: where(at), key: path, message });
    }
  };
  if (errors.length === 0) walk(document.contents, '', undefined);
  return { given, problems };
}
