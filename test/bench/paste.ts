/** Inserts benchmark results between marker comments in a Markdown file. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';

/** Text by name, to go between the lines `<!-- bench:NAME -->` and `<!-- /bench:NAME -->`. */
export type Parts = Readonly<Record<string, string>>;

const marks = (name: string): readonly [string, string] => [`<!-- bench:${name} -->`, `<!-- /bench:${name} -->`];

/** Validates the markers up front, so that a long run does not fail at its end. */
export function checkMarks(path: string, names: readonly string[]): void {
  if (existsSync(path)) paste(readFileSync(path, 'utf8'), Object.fromEntries(names.map((name) => [name, ''])));
}

/** Creates the file with all parts if it does not exist. */
export function pasteInto(path: string, parts: Parts): void {
  const text = existsSync(path) ? paste(readFileSync(path, 'utf8'), parts) : `${Object.values(parts).join('\n\n')}\n`;
  writeFileSync(path, text);
}

export function paste(text: string, parts: Parts): string {
  let pasted = text;
  let found = 0;
  for (const [name, part] of Object.entries(parts)) {
    const [begin, end] = marks(name);
    const lines = pasted.split('\n');
    const from = lines.indexOf(begin);
    const to = lines.indexOf(end);
    if (from < 0 && to < 0) continue;
    if (from < 0 || to < from) throw new Error(`${begin} and ${end} are unpaired or out of order`);
    found++;
    pasted = [...lines.slice(0, from + 1), part, ...lines.slice(to)].join('\n');
  }
  const missing = Object.keys(parts).map((name) => marks(name)[0]);
  if (found === 0) throw new Error(`found none of ${missing.join(', ')}`);
  return pasted;
}
