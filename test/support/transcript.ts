/**
 * Data-driven tests. A transcript consists of blocks separated by blank lines. A block that starts with `>` is a
 * command followed by its expected output; any other is commentary. REWRITE_SCRIPTS=1 regenerates the expected output;
 * review the diff before committing it.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';

/** Runs one command, split into words, and returns the resulting state as text. */
export type Interpreter = (words: readonly string[]) => string;

/** Registers one test per transcript in a folder next to this file. */
export function testTranscripts(folder: string, begin: () => Interpreter): void {
  const path = join(import.meta.dirname, 'scripts', folder);
  for (const file of readdirSync(path).sort()) {
    test(`${folder}: ${file.replace(/\.txt$/, '').replaceAll('-', ' ')}`, (t) => {
      const script = readFileSync(join(path, file), 'utf8');
      const played = play(script, begin());
      if (process.env.REWRITE_SCRIPTS === '1') writeFileSync(join(path, file), played);
      else t.is(played, script);
      t.regex(script, /^> /m, 'a transcript has commands');
    });
  }
}

function play(script: string, interpret: Interpreter): string {
  const blocks = script.trimEnd().split(/\n\n+/);
  const played = blocks.map((block) => {
    if (!block.startsWith('> ')) return block;
    const [command = ''] = block.split('\n');
    return `${command}\n${interpret(command.slice(2).trim().split(/\s+/))}`;
  });
  return `${played.join('\n\n')}\n`;
}
