/** `callboard plugin new` and `plugin test`, which work on local files and need no node. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { readdir, writeFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { quoteShort } from '../../base/text.ts';
import { PLUGIN_NAME, PLUGIN_NAME_HELP } from '../../model/components/plugins.ts';
import { type CommandContext, command, globalsOf, printResult } from '../command.ts';
import { EXIT, usage } from '../exit.ts';
import { templatesOf } from '../plugin-templates.ts';

const PRELOAD = new URL(`../../testing/test-preload${import.meta.url.slice(-3)}`, import.meta.url).href;

const nextSteps = (name: string): string => `Wrote ${name}.ts and ${name}.test.ts. Run the test:

  callboard plugin test ${name}.test.ts

Start a node that reloads the plugin whenever you save it:

  callboard start --plugins ${name}.ts --plugin-watch

Then try it in another terminal:

  callboard pub ${name}.in hello --key ada
  callboard sub ${name}.out`;

export function newPluginCommand(context: CommandContext): Command {
  const self = command('new', 'Write a typed plugin and its test into the current folder.', [
    'callboard plugin new visits',
  ]);
  return self.argument('<name>', "the plugin's name").action(async (given: string) => {
    const name = given.replace(/\.ts$/, '');
    if (!PLUGIN_NAME.test(name)) throw usage(`the name must be ${PLUGIN_NAME_HELP}, not ${quoteShort(given)}`);
    const templates = templatesOf(name);
    const files = Object.keys(templates);
    const taken = files.find((file) => existsSync(file));
    if (taken !== undefined) throw usage(`${taken} exists already`, 'Choose another name, or remove that file.');
    for (const [file, text] of Object.entries(templates)) await writeFile(file, text, { flag: 'wx' });
    printResult(context, self, { files }, () => nextSteps(name));
  });
}

export function testPluginCommand(context: CommandContext): Command {
  const summary = "Run tests with Node's test runner. They can be TypeScript, and need no installed package.";
  const self = command('test', summary, ['callboard plugin test', 'callboard plugin test visits.test.ts']);
  return self
    .argument('[files...]', 'by default, every NAME.test.ts or .js in the current folder')
    .action(async (given: string[]) => {
      if (globalsOf(self, context).json) throw usage('plugin test has no --json output');
      const files = given.length > 0 ? given : (await readdir('.')).filter((file) => /\.test\.m?[jt]s$/.test(file));
      const missing = files.find((file) => !existsSync(file));
      if (missing !== undefined) throw usage(`${missing} does not exist`);
      if (files.length === 0)
        throw usage('this folder has no test files', 'Write one with "callboard plugin new NAME".');
      // Each file is run directly, because --test would read its path as a glob.
      for (const file of files) {
        const args = ['--import', PRELOAD, '--test-reporter=spec', resolve(file)];
        const [code] = await once(spawn(process.execPath, args, { stdio: 'inherit', signal: context.signal }), 'close');
        if (code !== 0) context.setExitCode(EXIT.failed);
      }
    });
}
