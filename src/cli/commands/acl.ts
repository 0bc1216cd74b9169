/** `callboard acl`: grants, denies, revokes and lists rights, and shows or sets a topic's access. */

import { type Command, Option } from 'commander';
import type { DelegationSelection } from '../../client/access.ts';
import {
  ACTIONS,
  type AclRule,
  patternOf,
  RESOURCE_TYPES,
  TOPIC_MODES,
  type TopicMode,
} from '../../model/access/access.ts';
import { DELEGATION_TYPES } from '../../model/access/delegations.ts';
import { clientAction } from '../client-action.ts';
import { type CommandContext, command } from '../command.ts';
import { delegationTable } from '../delegations.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { operationAction } from '../operation-action.ts';
import { table } from '../output.ts';

const ACTION_NAMES = [...ACTIONS, 'all'] as const;

export function aclCommand(context: CommandContext): Command {
  return command('acl', 'Manage the rights of users.', [
    "callboard acl allow billing read,write 'orders*'",
    'callboard acl list billing',
  ])
    .addCommand(add(context, 'allow', 'Grant rights.'))
    .addCommand(add(context, 'deny', 'Deny rights, whatever other rules allow.'))
    .addCommand(remove(context))
    .addCommand(list(context))
    .addCommand(topic(context))
    .addCommand(delegations(context))
    .addCommand(assign(context));
}

const ruleCommand = (name: string, summary: string): Command =>
  command(name, summary, [
    `callboard acl ${name} billing read,write 'orders*'`,
    `callboard acl ${name} billing read invoices --type group`,
  ])
    .argument('<user>', 'a user name, or * for all users')
    .argument('<actions>', `comma-separated: ${ACTION_NAMES.join(', ')}`)
    .argument('[name]', 'a name, a prefix followed by *, or * for all; omit it with --type cluster')
    .addOption(new Option('--type <type>', 'the type of the resource').choices(RESOURCE_TYPES).default('topic'))
    .option('--address <range>', 'only for clients at this IP address or CIDR range', '*')
    .option('--literal', 'take a * in a longer name as part of that name');

function rulesOf(self: Command, effect: AclRule['effect']): AclRule[] {
  const { type, address, literal } = self.opts<Pick<AclRule, 'type' | 'address'> & { literal?: true }>();
  const [user = '', actions = '', pattern = type === 'cluster' ? type : ''] = self.args;
  if (pattern === '')
    throw usage(`the name of the ${type} is missing`, "Give a name, a prefix such as 'orders*', or '*'.");
  if (!literal && /\*./.test(pattern))
    throw usage(`"${pattern}" is not a valid pattern`, 'A * may only be the last character.');
  const prefix = !literal && pattern.length > 1 && pattern.endsWith('*');
  const name = prefix ? pattern.slice(0, -1) : pattern;
  return actions.split(',').map((given) => {
    const action = ACTION_NAMES.find((known) => known.toLowerCase() === given.toLowerCase());
    if (action === undefined) throw usage(`"${given}" is not an action`, `Use ${ACTION_NAMES.join(', ')}.`);
    return { effect, user, address, action, type, name, prefix };
  });
}

const ruleTable = (rules: readonly AclRule[]): string =>
  table(
    rules.map(({ effect, user, action, type, name, prefix, address }) => ({
      effect,
      user,
      action,
      type,
      name: patternOf({ name, prefix }),
      address,
    })),
  );

function add(context: CommandContext, effect: AclRule['effect'], summary: string): Command {
  const target = ruleCommand(effect, summary);
  return clientAction(context, target, () => {
    const rules = rulesOf(target, effect);
    return async (client, limits) => {
      await client.access().addRules(rules, limits);
      return [rules, ruleTable(rules)];
    };
  });
}

function remove(context: CommandContext): Command {
  const target = ruleCommand('remove', 'Remove rules. This applies to open connections.').option(
    '--deny',
    'remove deny rules instead of allow rules',
  );
  return operationAction(context, target, () => {
    const rules = rulesOf(target, target.opts().deny ? 'deny' : 'allow');
    return async (client, run) => {
      const removed = await client.access().removeRules(rules, run);
      if (removed === 0)
        throw new CommandError(EXIT.refused, 'there is no such rule', 'Write it as "callboard acl list" shows it.');
      const what = `${removed} of ${rules.length} rules.`;
      return { result: { removed }, done: `Removed ${what}`, planned: `Would remove ${what}` };
    };
  });
}

function list(context: CommandContext): Command {
  const target = command('list', 'List all rules, or those that apply to a user.', [
    'callboard acl list billing',
  ]).argument('[user]');
  return clientAction(context, target, (name?: string) => async (client, limits) => {
    const rules = (await client.access().rules(limits)).filter(
      ({ user }) => name === undefined || user === name || user === '*',
    );
    return [rules, ruleTable(rules) || 'No rules.'];
  });
}

function topic(context: CommandContext): Command {
  const target = command('topic', 'Show who may use a topic, or make it read-only or write-only.', [
    'callboard acl topic orders',
    'callboard acl topic orders --mode read-only',
  ])
    .argument('<name>')
    .addOption(new Option('--mode <mode>', 'set the mode, which binds all users').choices(TOPIC_MODES));
  return clientAction(context, target, (name: string, { mode }: { mode?: TopicMode }) => async (client, limits) => {
    if (mode !== undefined) await client.access().setTopicMode(name, mode, limits);
    const found = await client.access().topic(name, limits);
    return [
      found,
      `mode       ${found.mode}\nproducers  ${found.producers.join(', ')}\nconsumers  ${found.consumers.join(', ')}`,
    ];
  });
}

const selecting = (target: Command): Command =>
  target
    .argument('[name]', 'only the object with this name, whichever user it has')
    .addOption(new Option('--type <type>', 'only objects of this type').choices(DELEGATION_TYPES));

function selectionOf(self: Command, name: string | undefined): DelegationSelection {
  const { type } = self.opts<DelegationSelection>();
  return { ...(type && { type }), ...(name !== undefined && { name }) };
}

function delegations(context: CommandContext): Command {
  const target = command(
    'delegations',
    'List the queues, bindings, mappings and delayed messages whose recorded user is missing or refused.',
    ['callboard acl delegations', 'callboard acl delegations invoices --type group'],
  );
  return clientAction(context, selecting(target), (name?: string) => async (client, limits) => {
    const found = await client.access().delegations(selectionOf(target, name), limits);
    return [found, delegationTable(found, 'No objects.')];
  });
}

function assign(context: CommandContext): Command {
  const target = command('assign', 'Record a user in all objects that have none, or in the named one.', [
    'callboard acl assign billing',
    'callboard acl assign billing invoices --type group',
  ]).argument('<user>');
  return clientAction(context, selecting(target), (user: string, name?: string) => async (client, limits) => {
    const found = await client.access().assign(user, selectionOf(target, name), limits);
    if (name !== undefined && found.items.length === 0)
      throw new CommandError(EXIT.refused, `nothing named ${name} takes a user`, 'See "callboard acl delegations".');
    const refused = found.items.filter(({ refusal }) => refusal !== undefined);
    if (refused.length > 0) {
      const assigned = found.items.filter(({ refusal }) => refusal === undefined);
      const others =
        assigned.length === 0 ? '' : `\nThese were assigned:\n${delegationTable({ items: assigned, more: false }, '')}`;
      throw new CommandError(
        EXIT.refused,
        `these objects were not assigned:\n${delegationTable({ ...found, items: refused }, '')}${others}`,
        `Give ${user} the missing rights, or assign another user.`,
      );
    }
    return [found, delegationTable(found, 'Every object has a user.')];
  });
}
