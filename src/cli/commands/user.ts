/** `callboard user`: adds, changes, lists and deletes accounts. */

import { randomBytes } from 'node:crypto';
import { addAbortSignal } from 'node:stream';
import type { Command } from 'commander';
import { decodeText } from '../../base/text-file.ts';
import type { UserOptions } from '../../client/index.ts';
import { limitsOf } from '../../client/operation.ts';
import { clientAction } from '../client-action.ts';
import { type CommandContext, command } from '../command.ts';
import { trimSecret } from '../credentials.ts';
import { watchStoppedObjects } from '../delegations.ts';
import { usage } from '../exit.ts';
import { operationAction } from '../operation-action.ts';
import { table } from '../output.ts';
import { parseDelay } from '../parse.ts';

const LINE_CHARS_MAX = 4_096;

export function userCommand(context: CommandContext): Command {
  const self = command('user', 'Manage the accounts of all protocols.', [
    'callboard user add billing --password-stdin',
    'callboard user list',
  ]);
  for (const make of [add, alter, list, remove]) self.addCommand(make(context));
  return self;
}

const withAccountOptions = (target: Command): Command =>
  target
    .argument('<name>')
    .option('--password-stdin', 'read the password from standard input')
    .option('--signing-key-stdin', "read RocketMQ's secret key from standard input; an empty line removes it")
    .option('--admin', 'give the user every right');

async function readLine({ console, signal }: CommandContext): Promise<string> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of addAbortSignal(signal, console.input)) {
    bytes = Buffer.concat([bytes, Buffer.from(chunk)]);
    if (bytes.includes('\n') || bytes.length > 4 * LINE_CHARS_MAX) break;
  }
  let text: string;
  try {
    text = decodeText(bytes, 'standard input');
  } catch (error) {
    throw usage((error as Error).message);
  }
  if (/\n./.test(text)) throw usage('standard input must hold a single line');
  return trimSecret(text);
}

async function accountOf(self: Command, context: CommandContext): Promise<UserOptions> {
  const { passwordStdin, signingKeyStdin, admin } = self.opts<Record<string, boolean | undefined>>();
  if (passwordStdin && signingKeyStdin)
    throw usage('only one secret can be read from standard input', 'Set the other with "callboard user alter".');
  return {
    ...(passwordStdin ? { password: await readLine(context) } : {}),
    ...(signingKeyStdin ? { signingKey: await readLine(context) } : {}),
    ...(admin === undefined ? {} : { admin }),
  };
}

function add(context: CommandContext): Command {
  const target = command('add', 'Add a user. Without a secret, a password is generated and printed.', [
    'callboard user add billing --password-stdin',
    'callboard user add ops --admin',
  ]);
  return clientAction(context, withAccountOptions(target), async (name: string) => {
    const account = await accountOf(target, context);
    const generated =
      'password' in account || 'signingKey' in account ? {} : { password: randomBytes(16).toString('hex') };
    return async (client, limits) => {
      await client.access().addUser(name, { ...account, ...generated }, limits);
      return [
        { name, ...generated },
        `Added ${name}${generated.password ? ` with the password ${generated.password}` : '.'}`,
      ];
    };
  });
}

function alter(context: CommandContext): Command {
  const target = command('alter', "Change a user. A new secret ends the user's logins, at once or after a grace.", [
    'callboard user alter billing --password-stdin --grace 1h',
  ]);
  withAccountOptions(target)
    .option('--no-admin', 'leave only the rights from ACL rules')
    .option('--grace <time>', 'keep the old secrets valid for this long; alone, 0 ends a rotation');
  return clientAction(context, target, async (name: string, { grace }: { grace?: string }) => {
    const change = { ...(await accountOf(target, context)), ...(grace && { graceMs: parseDelay(grace) }) };
    if (Object.keys(change).length === 0)
      throw usage('nothing to change', 'Give --password-stdin, --signing-key-stdin, --admin, --no-admin or --grace.');
    return async (client, limits) => {
      await client.access().alterUser(name, change, limits);
      return [{ name }, `Changed ${name}.`];
    };
  });
}

function list(context: CommandContext): Command {
  const target = command('list', 'List the users.', ['callboard user list']);
  return clientAction(context, target, () => async (client, limits) => {
    const users = await client.access().users(limits);
    const rows = users.map(({ name, admin, mechanisms, hasSigningKey }) => ({
      name,
      admin,
      credentials:
        [...mechanisms.map(({ mechanism }) => mechanism), ...(hasSigningKey ? ['signing key'] : [])].join(', ') ||
        'imported password',
    }));
    return [users, table(rows) || 'No users.'];
  });
}

function remove(context: CommandContext): Command {
  const target = command('delete', 'Delete a user and its ACL rules.', ['callboard user delete billing']).argument(
    '<name>',
  );
  return operationAction(context, target, (name: string) => async (client, run) => {
    const stoppedObjects = run.dryRun ? null : await watchStoppedObjects(client.access(), limitsOf(run));
    await client.access().deleteUser(name, run);
    const stopped = (await stoppedObjects?.()) ?? '';
    return { result: { name }, done: `Deleted ${name}.${stopped}`, planned: `Would delete ${name}.` };
  });
}
