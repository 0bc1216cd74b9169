/** `callboard config`: prints the settings of a running node or those that `start` would use, and changes the live ones. */

import type { Command } from 'commander';
import { didYouMean } from '../../base/nearest.ts';
import { printable } from '../../base/printable.ts';
import { type SettingChange, type SettingValue, topicDefaultOf } from '../../model/metadata/live-settings.ts';
import { impactLines } from '../../model/operations/impact-text.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, print, printResult } from '../command.ts';
import { indented } from '../dependents.ts';
import { usage } from '../exit.ts';
import { type DryRunOption, FINAL, printOutcome, withDryRun } from '../impact.ts';
import { table } from '../output.ts';
import { parsePair } from '../parse.ts';
import { flagsOf, withSettings } from './start.ts';

export function configCommand(context: CommandContext): Command {
  const config = command('config', 'Show and change settings. Alone, it shows those that "start" would use here.', [
    'callboard config --config callboard.yaml --shards 4',
    'callboard config get log.level',
    'callboard config set log.level debug',
  ]);
  withSettings(config, context.dependencies).action(async (_options: unknown, self: Command) => {
    const given = self.optsWithGlobals<{ json?: boolean; profile?: string }>();
    if (self.parent?.getOptionValueSource('server') === 'cli' || given.profile !== undefined) {
      refuseStartFlags(self, context);
      return show(self, context, []);
    }
    const effective = await context.dependencies.settingsInForce(flagsOf(self, context.dependencies));
    const values = effective.map(({ key, value, from, where }) => ({ key, value, from, where }));
    print(context, given.json === true, values, () =>
      table(effective.map(({ key, text, where }) => ({ setting: key, value: text, from: where }))),
    );
  });
  config.hook('preSubcommand', (self) => refuseStartFlags(self, context));
  return config.addCommand(get(context)).addCommand(set(context)).addCommand(unset(context));
}

function refuseStartFlags(config: Command, { dependencies }: CommandContext): void {
  const flags = flagsOf(config, dependencies);
  if (flags.config !== undefined || Object.keys(flags.settings).length > 0)
    throw usage('the flags of "start" do not apply to a running node', 'Use "callboard config set KEY VALUE".');
}

function get(context: CommandContext): Command {
  const self = command('get', 'Show the settings of a running node, or those with a name or in a section.', [
    'callboard config get',
    'callboard config get mqtt topics.retentionMs',
  ]).argument('[keys...]');
  return withTimeout(self).action((keys: string[]) => show(self, context, keys));
}

function set(context: CommandContext): Command {
  const self = command('set', 'Change live settings on every node. They stay until they are unset.', [
    'callboard config set log.level debug',
    'callboard config set groups.sessionMsMax=2min groups.sessionMs=90s',
  ])
    .argument('<changes...>')
    .usage('[options] KEY VALUE | KEY=VALUE...');
  return withTimeout(withDryRun(self).option(...FINAL)).action((words: string[]) => {
    const isPair = words.length === 2 && !words[0]?.includes('=');
    const pairs = (isPair ? [words.join('=')] : words).map((word) => parsePair(word, 'setting'));
    const changes = pairs.map(([key, value]) => ({ key, value }));
    return alter(self, context, changes);
  });
}

function unset(context: CommandContext): Command {
  const self = command('unset', 'Return live settings to the values that each node started with.', [
    'callboard config unset log.level',
  ]).argument('<keys...>');
  const removal = (key: string): SettingChange => ({ key, value: null });
  return withTimeout(withDryRun(self).option(...FINAL)).action((keys: string[]) =>
    alter(self, context, keys.map(removal)),
  );
}

const jsonOf = ({ key, json, from, applies }: SettingValue) => ({ key, value: JSON.parse(json), from, applies });

async function show(self: Command, context: CommandContext, wanted: readonly string[]): Promise<void> {
  const { settings } = await withTimedClient(self, context, (client, limits) =>
    client.call({ call: 'settings' }, limits),
  );
  const selected = wanted.flatMap((name) => {
    const found = settings.filter(({ key }) => key === name || key.startsWith(`${name}.`));
    const known = settings.map(({ key }) => key);
    if (found.length === 0) throw usage(`unknown setting ${JSON.stringify(name)}${didYouMean(name, known)}`);
    return found;
  });
  const shown = wanted.length === 0 ? settings : selected;
  printResult(context, self, shown.map(jsonOf), () =>
    table(shown.map(({ key, text, from, applies }) => ({ setting: key, from, changes: applies, value: text }))),
  );
}

async function alter(self: Command, context: CommandContext, changes: readonly SettingChange[]): Promise<void> {
  const { dryRun, final } = self.opts<DryRunOption>();
  const isOfTopics = (key: string): boolean => topicDefaultOf(key) !== null;
  const mayDrop = changes.some(({ key }) => isOfTopics(key) || key === 'groups.offsetRetentionMs');
  await withTimedClient(self, context, async (client, limits) => {
    const reply = await client.operate(
      { call: 'alterSettings', changes, validateOnly: false },
      { ...limits, dryRun, final },
      true,
    );
    const impact = mayDrop ? reply.impact : undefined;
    if (dryRun) {
      const planned = changes
        .map(({ key, value }) => printable(value === null ? `Would unset ${key}.` : `Would set ${key} to ${value}.`))
        .join('\n');
      return printOutcome(context, self, { result: { changes }, done: '', planned, impact: reply.impact });
    }
    const { settings } = await client.call({ call: 'settings' }, limits);
    const changed = settings.filter(({ key }) => changes.some((change) => change.key === key));
    const json = changed.map((one) => ({ ...jsonOf(one), ...(isOfTopics(one.key) && { impact }) }));
    const report = impact === undefined ? '' : indented(impactLines(impact));
    printResult(context, self, json, () => changed.map(describeChange).join('\n') + report);
  });
}

function describeChange({ key, text, from, applies }: SettingValue): string {
  const state = from === 'cluster' ? `${key} is ${text} on every node` : `${key} is unset, and ${text} on this node`;
  if (topicDefaultOf(key) !== null) return `${state}. Topics without a value of their own follow it.`;
  return applies === 'new connections' ? `${state}, for new connections.` : `${state}.`;
}
