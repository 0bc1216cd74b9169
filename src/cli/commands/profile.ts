/** `callboard profile`: saves connections under a name, and selects the one that commands use. */
import { resolve } from 'node:path';
import { Command } from 'commander';
import { type CommandContext, command, print } from '../command.ts';
import { usage } from '../exit.ts';
import { table } from '../output.ts';
import { parseServers } from '../parse.ts';
import {
  findProfile,
  PROFILE_FILES,
  PROFILE_OPTIONS,
  type Profile,
  type Profiles,
  readProfiles,
  writeProfiles,
} from '../profiles.ts';

export function profileCommand(context: CommandContext): Command {
  const { environment } = context.console;
  const change = (self: Command, decide: (profiles: Profiles, name: string) => [Profiles, string]): Command =>
    self.action((name = '') => {
      const [profiles, text] = decide(readProfiles(environment), name);
      const { dryRun } = self.opts<{ dryRun?: true }>();
      if (!dryRun) writeProfiles(environment, profiles);
      print(context, self.optsWithGlobals().json === true, { name, current: profiles.current, dryRun }, () => text);
    });

  const save = command('save', 'Save the connection options of this command line, or replace those of the name.', [
    'callboard profile save prod --server tls://mq.example.com:7625 --ca ca.pem --user ops --password-file ~/.ops',
  ])
    .alias('add')
    .argument('<name>')
    .option('--admin <url>', 'the admin port, if it is not at the address that the node reports');
  const use = command('use', 'Select the profile of later commands; without a name, select none.', [
    'callboard profile use prod',
  ]).argument('[name]');
  const remove = command('delete', 'Delete a profile.', ['callboard profile delete prod'])
    .argument('<name>')
    .option('--dry-run', 'show what would be deleted, and change nothing');

  return new Command('profile')
    .description('Save connections under a name.')
    .addCommand(
      change(save, ({ current, saved }, name) => {
        if (!/^\w[\w.-]{0,63}$/.test(name))
          throw usage('a profile name must have 1 to 64 letters, digits, dots, underscores or hyphens');
        const profiles = { current, saved: new Map(saved).set(name, profileOf(save.optsWithGlobals())) };
        return [profiles, `Saved ${name}. Use it with --profile ${name}, or "callboard profile use ${name}".`];
      }),
    )
    .addCommand(
      change(use, (profiles, name) => {
        if (name === '') return [{ ...profiles, current: null }, 'Commands now use no profile.'];
        const { server } = findProfile(profiles, name);
        return [{ ...profiles, current: name }, `Commands now go to ${server}, unless they name another server.`];
      }),
    )
    .addCommand(list(context))
    .addCommand(
      change(remove, (profiles, name) => {
        const { server } = findProfile(profiles, name);
        const isCurrent = profiles.current === name;
        const planned = `Would delete ${isCurrent ? 'the current profile ' : ''}${name}, for ${server}.\nNothing was changed: this was a dry run.`;
        const saved = new Map([...profiles.saved].filter(([other]) => other !== name));
        return [
          { current: isCurrent ? null : profiles.current, saved },
          remove.opts().dryRun ? planned : `Deleted ${name}.`,
        ];
      }),
    );
}

function profileOf(given: Profile): Profile {
  if (given.server === undefined) throw usage('a profile needs --server');
  parseServers(given.server);
  const entries = PROFILE_OPTIONS.flatMap((option) => {
    const value = given[option];
    if (value === undefined) return [];
    return [[option, PROFILE_FILES.some((file) => file === option) ? resolve(value) : value]];
  });
  return Object.fromEntries(entries);
}

function list(context: CommandContext): Command {
  const self = command('list', 'List the profiles.', ['callboard profile list']);
  return self.action(() => {
    const { current, saved } = readProfiles(context.console.environment);
    const all = [...saved].map(([name, profile]) => ({ name, current: name === current, ...profile }));
    const rows = all.map(({ name, current: isCurrent, server = '', user = '-' }) => ({
      profile: isCurrent ? `${name} (current)` : name,
      server,
      user,
    }));
    print(context, self.optsWithGlobals().json === true, all, () => table(rows) || 'There are no profiles yet.');
  });
}
