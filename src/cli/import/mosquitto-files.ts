/** Parses Mosquitto's configuration, password and ACL files into lines that remember where they came from. */
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { MIB } from '../../model/limits.ts';
import { decodeTextFile, NOT_UTF8, UNDECODED } from '../../model/text-file.ts';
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

export const linesOf = (file: string, text: string): Line[] =>
  text
    .split(/\r\n?|\n/)
    .map((line, index) => ({ at: `${basename(file)}:${index + 1}`, text: line.trim() }))
    .filter((line) => line.text !== '' && !line.text.startsWith('#'));

export function directiveOf(line: Line): Directive {
  const name = line.text.split(/[ \t]/, 1)[0] as string;
  return { ...line, name, value: line.text.slice(name.length).trim() };
}

export function readLines(path: string): Line[] {
  try {
    const stats = statSync(path);
    if (!stats.isFile() || stats.size > FILE_BYTES_MAX) throw new Error('it must be a file of at most 16 MiB');
    const lines = linesOf(path, decodeTextFile(readFileSync(path)));
    const wrong = lines.find(({ text }) => UNDECODED.test(text));
    if (wrong !== undefined) throw new Error(`${wrong.at} ${NOT_UTF8}`);
    return lines;
  } catch (error) {
    throw usage(`cannot read ${path}: ${(error as Error).message}`);
  }
}

/**
 * Finds a file that the configuration names. Its folder may have been copied from another machine or a container, so
 * ever shorter ends of the path are tried beside the configuration if the path itself does not exist.
 */
export function locate(path: string, configuration: string): string {
  const parts = path.split(/[\\/]/);
  const beside = parts.map((_, index) => join(dirname(configuration), ...parts.slice(index)));
  return resolve([path, ...beside].find((candidate) => existsSync(candidate)) ?? path);
}

/** Includes the files of `include_dir`, which Mosquitto reads only in the main file. */
export function readConfiguration(path: string): Directive[] {
  return readLines(path)
    .map(directiveOf)
    .flatMap((directive) => {
      if (directive.name !== 'include_dir') return [directive];
      const folder = locate(directive.value, path);
      if (!statSync(folder, { throwIfNoEntry: false })?.isDirectory())
        throw usage(`${directive.at}: there is no folder ${directive.value}`, `Copy it next to ${path}.`);
      const compare = (a: string, b: string): number => (a.toLowerCase() < b.toLowerCase() ? -1 : 1);
      const names = readdirSync(folder).filter((name) => name.endsWith('.conf'));
      return names.sort(compare).flatMap((name) => readLines(join(folder, name)).map(directiveOf));
    });
}
