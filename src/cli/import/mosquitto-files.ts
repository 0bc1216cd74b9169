/** Parses Mosquitto's configuration, password and ACL files into lines that remember where they came from. */
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { decodeText, lineAt } from '../../base/text-file.ts';
import { MIB } from '../../model/limits.ts';
import { usage } from '../exit.ts';

export interface Line {
  /** `file:number`. */
  readonly at: string;
  readonly text: string;
}

export interface Directive extends Line {
  readonly name: string;
  readonly value: string;
}

const FILE_BYTES_MAX = 16 * MIB;
export const BYTE_ORDER_MARK = '\ufeff';
const BLANKS = ' \t\v\f\r';

/** Unlike `trim`, it keeps Unicode spaces, which Mosquitto takes as part of a name. */
export function trimBlanks(text: string): string {
  let [start, end] = [0, text.length];
  while (start < end && BLANKS.includes(text.charAt(start))) start++;
  while (start < end && BLANKS.includes(text.charAt(end - 1))) end--;
  return text.slice(start, end);
}

/** Only a line feed ends a line, or a comment. */
export const linesOf = (file: string, text: string): Line[] =>
  text
    .split('\n')
    .map((line, index) => ({ at: `${basename(file)}:${index + 1}`, text: trimBlanks(line) }))
    .filter((line) => line.text !== '' && !line.text.startsWith('#'));

export function directiveOf(line: Line): Directive {
  const name = line.text.split(/[ \t]/, 1)[0] as string;
  return { ...line, name, value: trimBlanks(line.text.slice(name.length)) };
}

/** `keepsMark` keeps a UTF-8 byte order mark, for the one file with which Mosquitto starts despite it. */
export function readLines(path: string, { keepsMark = false } = {}): Line[] {
  try {
    const stats = statSync(path);
    if (!stats.isFile() || stats.size > FILE_BYTES_MAX) throw new Error('it must be a file of at most 16 MiB');
    const bytes = readFileSync(path);
    const mark = keepsMark && bytes.toString('utf8', 0, 3) === BYTE_ORDER_MARK ? BYTE_ORDER_MARK : '';
    const text = mark + decodeText(bytes);
    // Mosquitto and an editor would disagree on where such a line ends.
    const stray = text.search(/\r[^\r\n]/);
    if (stray >= 0)
      throw new Error(`line ${lineAt(text, stray)} has a lone carriage return; end lines with LF or CRLF`);
    return linesOf(path, text);
  } catch (error) {
    throw usage(`cannot read ${path}: ${(error as Error).message}`);
  }
}

/**
 * Finds a file that the configuration names. Its folder may have been copied from another machine or a container, so
 * ever shorter ends of the path are tried beside the configuration if the path itself does not exist.
 */
export function locate({ at, name, value: path }: Directive, configuration: string): string {
  if (/\s#/.test(path) && !existsSync(path))
    throw usage(`${at}: the comment after ${name} is part of its path for Mosquitto`, 'Move it to a line of its own.');
  const parts = path.split(/[\\/]/).filter((part) => part !== '' && part !== '.');
  const beside = parts.map((_, index) => join(dirname(configuration), ...parts.slice(index)));
  return resolve([path, ...beside].find((candidate) => existsSync(candidate)) ?? path);
}

/** The files of an `include_dir` in Mosquitto's order, which for each character is: digits, A, a, B, b, and then _. */
export function includedFiles(directive: Directive, configuration: string): string[] {
  const folder = locate(directive, configuration);
  if (directive.value === '' || !statSync(folder, { throwIfNoEntry: false })?.isDirectory())
    throw usage(`${directive.at}: there is no folder ${directive.value}`, `Copy it next to ${configuration}.`);
  const keyOf = (name: string): string => name.replace(/[a-z]/gi, (letter) => letter.toUpperCase() + letter);
  return readdirSync(folder)
    .filter((name) => /.\.conf$/.test(name))
    .sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1))
    .map((name) => join(folder, name));
}
