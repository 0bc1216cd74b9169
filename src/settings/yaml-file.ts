/** Reads YAML files that people write by hand, and writes ones that read back exactly. */

import { Document, LineCounter, parseDocument, visit, type YAMLError } from 'yaml';
import { NOT_UTF8 } from '../base/text-file.ts';

export interface YamlFile {
  readonly document: Document;
  /** Syntax errors. They never quote the text, which may be a secret. */
  readonly errors: readonly { readonly where: string; readonly message: string }[];
  /** Turns a position in the text into `name:line`. */
  where(at: number | undefined): string;
}

const ZERO_WIDTH = /[\u200b\u2060\ufeff]/g;
/** The indentation, list markers, key and separator of a line, or the space before a comment or line end. */
const LAYOUT = /^[\p{Zs}\t]*(?:-\p{Zs}+)*(?:[\w.-]+\p{Zs}*:\p{Zs}*)?|(?<!\p{Zs})\p{Zs}+(?=#[^"'\n]*$|$)/gmu;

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
export function suspiciousCharacter(value: unknown): string | undefined {
  if (typeof value !== 'string') return undefined;
  if (value.includes('\ufffd')) return NOT_UTF8;
  return /^[“”„‘’]/.test(value) ? `starts with the typographic quote ${value[0]}; use " or '` : undefined;
}

const QUOTE_IT = 'put the value in single quotes';
/** The parser's messages for these errors can quote the text, which may be a secret. */
const SYNTAX_ERRORS: Partial<Record<YAMLError['code'], string>> = {
  BAD_ALIAS: `a value starts with * or &; ${QUOTE_IT}`,
  BAD_DIRECTIVE: 'a line starts with an invalid directive',
  BAD_DQ_ESCAPE: `a backslash starts an invalid escape sequence; ${QUOTE_IT}`,
  BAD_SCALAR_START: `a value starts with a reserved character; ${QUOTE_IT}`,
  MULTIPLE_DOCS: 'a second document starts here; remove the line of dashes and merge the sections',
  TAG_RESOLVE_FAILED: `a value starts with ! and is not a known tag; ${QUOTE_IT}`,
  UNEXPECTED_TOKEN: `unexpected text; check the indentation, or ${QUOTE_IT} if it starts with a symbol`,
};

const ODD_SEPARATOR = /:(?! )\p{Zs}/u;
const REPLACE_SPACE = 'a no-break or other special space follows a colon; replace it with an ordinary space';
const UNQUOTED_VARIABLE = /[:,[] *\$\{\w/;
const QUOTE_VARIABLE = 'inside { } or [ ], put a value with a variable in quotes';

const describeSyntaxError = ({ code, message }: YAMLError): string => SYNTAX_ERRORS[code] ?? message;

export function parseYaml(name: string, source: string): YamlFile {
  const lines = new LineCounter();
  const text = normalize(source);
  const document = parseDocument(text, { lineCounter: lines, prettyErrors: false, merge: true });
  const where = (at: number | undefined): string => `${name}:${at === undefined ? 1 : lines.linePos(at).line}`;
  // An unknown tag is only a warning to the parser, but it would turn the password !abc into an empty one.
  const all = [...document.errors, ...document.warnings.filter(({ code }) => code === 'TAG_RESOLVE_FAILED')];
  const textLines = all.length === 0 ? [] : text.split('\n');
  const errors = all.map((error) => {
    const isVariable = error.code === 'UNEXPECTED_TOKEN' || error.code === 'MISSING_CHAR';
    const hint = isVariable && UNQUOTED_VARIABLE.test(textLines[lines.linePos(error.pos[0]).line - 1] ?? '');
    const hasOddSpace = ODD_SEPARATOR.test(textLines[lines.linePos(error.pos[0]).line - 1] ?? '');
    const message = hasOddSpace ? REPLACE_SPACE : hint ? QUOTE_VARIABLE : describeSyntaxError(error);
    return { where: where(error.pos[0]), message: `not YAML: ${message}` };
  });
  return { document, errors: [...new Map(errors.map((one) => [one.where + one.message, one])).values()], where };
}

/** What {@link parseYaml} would repair or refuse, and what a terminal would act on. */
const NEEDS_ESCAPE = /(?![ \n\t])(?=[^\u{10000}-\u{10ffff}])[\p{Cc}\p{Cf}\p{Z}\ufffd]/gu;

export function stringifyYaml(value: unknown): string {
  const document = new Document(value, { aliasDuplicateObjects: false, merge: true });
  visit(document, {
    Scalar(_key, scalar) {
      const text = scalar.value;
      if (typeof text === 'string' && (text.match(NEEDS_ESCAPE) || suspiciousCharacter(text) || text === '<<'))
        scalar.type = 'QUOTE_DOUBLE';
    },
  });
  const escaped = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return document.toString({ lineWidth: 0, doubleQuotedAsJSON: true }).replace(NEEDS_ESCAPE, escaped);
}
