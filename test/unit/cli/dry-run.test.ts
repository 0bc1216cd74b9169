/** A new destructive command cannot be added without a dry run. */
import test from 'ava';
import type { Command } from 'commander';
import { commandTree } from '../../../src/cli/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';

const DESTRUCTIVE = /delete|remove|purge|clean|cancel|reset|restore|prune|promote|reverse|revoke|redrive|recover/;

const leavesOf = (command: Command, path = ''): [name: string, command: Command][] =>
  command.commands.flatMap((child) => {
    const name = `${path} ${child.name()}`.trim();
    return child.commands.length > 0 ? leavesOf(child, name) : [[name, child]];
  });

test('every command whose name says that it removes or rewinds something has --dry-run', async (t) => {
  const { signal } = new AbortController();
  const context = { dependencies: testDependencies(), console: testConsole(), signal, interrupted: signal };
  const commands = leavesOf(await commandTree({ ...context, setExitCode() {} }, []));
  const destructive = commands.filter(([name]) => DESTRUCTIVE.test(name));
  t.true(destructive.some(([name]) => name === 'mqtt session delete'));
  t.deepEqual(
    destructive.filter(([, { options }]) => !options.some(({ long }) => long === '--dry-run')).map(([name]) => name),
    [],
  );
});
