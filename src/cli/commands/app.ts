/** `callboard app`: creates and manages apps through the admin API. */

import type { Command } from 'commander';
import { type AppTotal, totalsCsv } from '../../model/activity/app-report.ts';
import {
  APP_DEFAULTS,
  APP_LIMITS,
  type App,
  type AppDetails,
  type AppLimits,
  type AppSecrets,
  countsBytes,
  GRANTS,
  showLimit,
} from '../../model/budgets/app.ts';
import { QUOTAS_MAX } from '../../model/budgets/quota.ts';
import { impactUnknown } from '../../model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { impactLines } from '../../model/operations/impact-text.ts';
import { BYTE_UNITS, parseQuantity, parseWithUnit } from '../../model/units.ts';
import { callAdmin, withAdminUrl } from '../admin-api.ts';
import { type CommandContext, command, globalsOf, printResult } from '../command.ts';
import { canConfirm, confirm } from '../confirm.ts';
import { indented } from '../dependents.ts';
import { usage } from '../exit.ts';
import { printOutcome, withDryRun } from '../impact.ts';
import { table } from '../output.ts';
import { parseDelay } from '../parse.ts';

const LIMIT_HELP: Readonly<Record<keyof AppLimits, string>> = {
  partitionsMax: 'most partitions in its topics',
  storedBytesMax: 'most bytes in one replica of its topics and delayed messages',
  produceRate: 'bytes per second that it may send',
  fetchRate: 'bytes per second that it may receive',
  requestPercentage: 'percent of a thread for its native, Kafka and RocketMQ requests',
};

const LISTED_MAX = 20;

const flagOf = (limit: string): string => `--${limit.replace(/[A-Z]/g, '-$&').toLowerCase()}`;
const pathOf = (name: string): string => `/apps/${encodeURIComponent(name)}`;

export function appCommand(context: CommandContext): Command {
  const self = command('app', 'Manage apps: a user with its own names, quotas and limits in every protocol.', [
    'callboard app create shop --partitions-max 50 --stored-bytes-max 20GiB',
    'callboard app grant shop consume billing.invoices',
  ]);
  for (const make of [create, list, describe, totals, granting('grant'), granting('revoke'), alter, remove])
    self.addCommand(withAdminUrl(make(context), '60s'));
  return self;
}

const KEPT_BACKLOGS =
  '\nIts queues keep their messages until you delete them. Its groups and MQTT sessions remain, but no longer keep the messages of another app.';

function withLimits(target: Command, showsDefaults: boolean): Command {
  for (const limit of APP_LIMITS) {
    const byDefault = showsDefaults ? ` (default: ${showLimit(limit, APP_DEFAULTS[limit])})` : '';
    target.option(
      `${flagOf(limit)} <${countsBytes(limit) ? 'size' : 'number'}>`,
      `${LIMIT_HELP[limit]}, or none${byDefault}`,
    );
  }
  return target
    .option('--team <group>', "the identity provider's group whose members have its rights, or none")
    .argument('<name>');
}

function limitsOf(self: Command): Partial<AppLimits> {
  const flags = self.opts<Record<string, string | undefined>>();
  const entries = APP_LIMITS.filter((limit) => flags[limit] !== undefined).map((limit) => {
    const text = flags[limit] as string;
    const parse = limit.endsWith('Rate') ? parseWithUnit : parseQuantity;
    const value = text === 'none' ? null : parse(text, countsBytes(limit) ? BYTE_UNITS : {});
    if (value === null || (value !== undefined && value > 0)) return [limit, value];
    const expected = countsBytes(limit) ? 'a size such as 500MiB' : 'a whole number from 1';
    throw usage(`${flagOf(limit)} must be ${expected}, or none; it is "${text}"`);
  });
  return Object.fromEntries(entries);
}

function teamOf(self: Command): { team?: string | null } {
  const { team } = self.opts();
  return team === undefined ? {} : { team: team === 'none' ? null : team };
}

function rowOf({ name, state, full, banned, usage, limits }: App): Record<string, string | number> {
  const of = (limit: keyof AppLimits): string =>
    limits[limit] === null ? '' : ` of ${showLimit(limit, limits[limit])}`;
  const rate = (limit: keyof AppLimits): string =>
    limits[limit] === null ? 'any' : `${showLimit(limit, limits[limit])}/s`;
  return {
    name,
    state: state === 'ready' ? (banned && 'banned') || (full && 'full') || state : state,
    partitions: `${usage.partitions}${of('partitionsMax')}`,
    stored: `${usage.complete ? '' : 'at least '}${(usage.storedBytes / 2 ** 20).toFixed(1)}MiB${of('storedBytesMax')}`,
    produce: rate('produceRate'),
    fetch: rate('fetchRate'),
  };
}

const secretsText = ({ password, signingKey }: AppSecrets): string =>
  `Password: ${password}\nRocketMQ secret key: ${signingKey}\nThey are not shown again.`;

function detailsText(app: AppDetails): string {
  const { name, team, grants, connections, topics, limits, previousSecretsUntil: until } = app;
  return [
    table([{ ...rowOf(app), ...(limits.requestPercentage !== null && { requests: `${limits.requestPercentage}%` }) }]),
    [
      `Its topics, queues, groups, transactional ids, schemas and MQTT client ids start with "${name}.", and its MQTT names with "${name}/".`,
      `Topics: ${topics.join(', ')}`,
      ...(team ? [`Team: ${team}`] : []),
      ...(until ? [`The previous secrets work until ${new Date(until).toISOString()}.`] : []),
      ...GRANTS.flatMap((access) =>
        grants[access].length > 0 ? `May also ${access}: ${grants[access].join(', ')}` : [],
      ),
    ].join('\n'),
    ...connections.map(({ protocol, settings }) =>
      [protocol, ...Object.entries(settings).map(([key, value]) => `  ${key}=${value}`)].join('\n'),
    ),
  ].join('\n\n');
}

/** A failure matters only to a dry run, because the change itself reports it. */
async function affected(self: Command, context: CommandContext, name: string, grant?: string): Promise<string[]> {
  type Listed = { items: { description: string }[]; total: number };
  const path = `${pathOf(name)}/affected`;
  const { items, total } = await callAdmin<Listed>(self, context, 'GET', path, { grant, limit: LISTED_MAX }).catch(
    (error) => {
      if (self.opts().dryRun) throw error;
      return { items: [], total: 0 };
    },
  );
  return [
    ...items.map(({ description }) => description),
    ...(total > items.length ? [`and ${total - items.length} more`] : []),
  ];
}

const listText = (title: string, lines: readonly string[]): string =>
  lines.length === 0 ? '' : [title, ...lines.map((line) => `  ${line}`), ''].join('\n');

function create(context: CommandContext): Command {
  const self = command(
    'create',
    'Create an app, and print its secrets and connection settings. Completes an incomplete app.',
    ['callboard app create shop', 'callboard app create billing --adopt --stored-bytes-max 20GiB'],
  );
  return withLimits(self, true)
    .option('--adopt', 'take over the user, topics and virtual host that exist under this name')
    .action(async (name: string) => {
      const body = { name, adopt: self.opts().adopt, ...teamOf(self), ...limitsOf(self) };
      const app = await callAdmin<AppDetails & AppSecrets>(self, context, 'POST', '/apps', body);
      const secrets = app.password === undefined ? `The user ${name} keeps its secrets.` : secretsText(app);
      printResult(context, self, app, () => `Created ${name}.\n\n${detailsText(app)}\n\n${secrets}`);
    });
}

function list(context: CommandContext): Command {
  const self = command('list', 'List the apps with their usage and limits.', ['callboard app list']);
  return self.action(async () => {
    const { items } = await callAdmin<{ items: App[] }>(self, context, 'GET', '/apps', { limit: 2 * QUOTAS_MAX });
    printResult(context, self, items, () => table(items.map(rowOf)) || 'No apps.');
  });
}

function describe(context: CommandContext): Command {
  const self = command('describe', "Show an app's usage, grants and connection settings.", [
    'callboard app describe shop',
  ]);
  return self.argument('<name>').action(async (name: string) => {
    const app = await callAdmin<AppDetails>(self, context, 'GET', pathOf(name), {});
    printResult(context, self, app, () => detailsText(app));
  });
}

function totals(context: CommandContext): Command {
  const self = command('usage', "Show each app's messages, bytes and stored bytes, by the months or days of UTC.", [
    'callboard app usage',
    'callboard app usage shop --by day --from 2027-01 --to 2027-01 --csv',
  ]);
  return self
    .argument('[name]', 'by default, all apps that you may see')
    .option('--by <period>', 'day or month', 'month')
    .option('--from <date>', 'the first day or month, such as 2027-01-31 or 2027-01')
    .option('--to <date>', 'the last day or month')
    .option('--csv', 'print CSV')
    .action(async (app: string | undefined) => {
      const { by, from, to, csv } = self.opts();
      if (csv && globalsOf(self, context).json) throw usage('--csv cannot be combined with --json');
      const query = { app, by, from, to };
      const { items } = await callAdmin<{ items: AppTotal[] }>(self, context, 'GET', '/app-usage', query);
      if (csv) context.console.output.write(totalsCsv(items));
      else printResult(context, self, items, () => table(items) || 'No usage in this period.');
    });
}

const granting =
  (verb: 'grant' | 'revoke') =>
  (context: CommandContext): Command => {
    const isGrant = verb === 'grant';
    const self = command(verb, isGrant ? 'Let an app produce to or consume another topic.' : 'Take a grant back.', [
      `callboard app ${verb} shop consume billing.invoices`,
      `callboard app ${verb} shop produce 'audit.*'`,
    ]);
    if (isGrant) self.option('--dry-run', 'only list the topics that it would cover');
    else withDryRun(self);
    return self
      .argument('<name>')
      .argument('<access>', GRANTS.join(' or '))
      .argument('<topic>', 'a name, or a prefix and *')
      .action(async (name: string, access: string, topic: string) => {
        if (!GRANTS.some((one) => one === access))
          throw usage(`access must be ${GRANTS.join(' or ')}; it is "${access}"`);
        const { dryRun } = self.opts();
        const path = `${pathOf(name)}/grants`;
        if (dryRun && !isGrant) {
          const query = { access, topic, dryRun };
          const { impact } = await callAdmin<{ impact: Impact }>(self, context, 'DELETE', path, query);
          const planned = `Would revoke ${access} on ${topic} for ${name}.${access === 'produce' ? '' : KEPT_BACKLOGS}`;
          return printOutcome(context, self, { result: { name, access, topic }, done: '', planned, impact });
        }
        const covers = isGrant ? await affected(self, context, name, topic) : [];
        if (!dryRun) await callAdmin(self, context, isGrant ? 'POST' : 'DELETE', path, { access, topic });
        const outcome = `${isGrant ? 'Granted' : 'Revoked'} ${access} on ${topic} for ${name}.${isGrant || access === 'produce' ? '' : KEPT_BACKLOGS}`;
        printResult(
          context,
          self,
          { name, access, topic, ...(dryRun && { covers }) },
          () => listText('It covers:', covers) + (dryRun ? 'Nothing was changed.' : outcome),
        );
      });
  };

function alter(context: CommandContext): Command {
  const self = command('alter', "Change an app's limits, team or secrets.", [
    'callboard app alter shop --stored-bytes-max 50GiB --produce-rate none',
    'callboard app alter shop --new-secrets --grace 1d',
  ]);
  return withLimits(self, false)
    .option('--new-secrets', 'replace and print its password and signing key, which ends its logins')
    .option('--grace <time>', 'keep the old secrets valid for this long; alone, 0 ends a rotation')
    .action(async (name: string) => {
      const { newSecrets, grace } = self.opts();
      const body = {
        ...limitsOf(self),
        ...teamOf(self),
        ...(newSecrets && { newSecrets }),
        ...(grace && { graceMs: parseDelay(grace) }),
      };
      if (Object.keys(body).length === 0) throw usage('nothing to change', 'Give a limit, --team or --new-secrets.');
      const secrets = await callAdmin<AppSecrets>(self, context, 'PATCH', pathOf(name), body);
      printResult(
        context,
        self,
        { name, ...secrets },
        () => `Changed ${name}.${secrets.password === undefined ? '' : `\n${secretsText(secrets)}`}`,
      );
    });
}

/** The deletion itself does not depend on its preview. */
const deletionImpact = (self: Command, context: CommandContext, name: string): Promise<Impact> =>
  callAdmin<{ impact: Impact }>(self, context, 'DELETE', pathOf(name), { data: true, dryRun: true }).then(
    ({ impact }) => impact,
    (error) => (self.opts().dryRun ? Promise.reject(error) : impactUnknown(error)),
  );

function remove(context: CommandContext): Command {
  const self = command('delete', 'Delete an app with its user, rules and quota.', [
    'callboard app delete shop --with-data',
  ]);
  return self
    .argument('<name>')
    .option(
      '--with-data',
      'also delete its topics, queues, groups, schemas, MQTT sessions, retained messages and virtual host',
    )
    .option('--dry-run', 'only list the other users of its names, and the messages that would be dropped')
    .option('-y, --yes', 'do not ask for confirmation')
    .action(async (name: string) => {
      const { withData: data = false, yes, dryRun } = self.opts();
      const others = await affected(self, context, name);
      const impact = data ? await deletionImpact(self, context, name) : NO_IMPACT;
      const lines = data ? impactLines(impact) : [];
      const list = listText('Others use its names:', others);
      const preview = list + listText('Its data:', lines);
      const isAsked = !yes && !dryRun && canConfirm(context);
      if (isAsked) await confirm(context, `${preview}Delete the app ${name}${data ? ' and all its messages' : ''}?`);
      if (!dryRun) await callAdmin(self, context, 'DELETE', pathOf(name), { data });
      const outcome = `Deleted ${name}${data ? ' with its data.' : '. Its topics and virtual host remain.'}`;
      printResult(context, self, { name, impact, ...(dryRun && { dryRun, affected: others }) }, () =>
        dryRun ? `${preview}Nothing was changed.` : (isAsked ? '' : list) + outcome + indented(lines),
      );
    });
}
