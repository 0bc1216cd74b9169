/** Collects the JSON keys of every admin API response and of the newer commands, and the names of flags and metrics. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { cli } from '../../../../src/cli/index.ts';
import { testConsole, testDependencies } from '../../console.ts';
import { apiClient } from '../../http.ts';
import { until } from '../../until.ts';
import { keyPaths, type Names, unique } from '../compare.ts';
import { exportedNames, jsonKeys, metricNames, settingNames } from '../public-names.ts';
import { type Nodes, PASSWORD } from './nodes.ts';

const load = (checkout: string, path: string) => import(pathToFileURL(join(checkout, path)).href);

/** The contents of these depend on timing, or describe the internals of actors. */
const VOLATILE = /(current\.\w+|history\.\w+|History|busiestTopics|\.tree|\.shards\[\]|\.children|\.paths)(?=[.[:]).*/;

/** Every path with its prefixes. A null leaf has no type, so that a value of any type may replace it. */
const stable = (paths: readonly string[]): string[] =>
  unique(
    paths.flatMap((path) =>
      VOLATILE.test(path)
        ? [path.replace(VOLATILE, '$1')]
        : path.endsWith(':null')
          ? [path.slice(0, -5)]
          : [path, ...prefixesOf(path)],
    ),
  );

const prefixesOf = (path: string): string[] =>
  [...path.matchAll(/[.[:]/g)].map(({ index }) => path.slice(0, index)).filter(Boolean);

const RULE = { user: 'api', action: 'read', type: 'topic', name: 'api' };

/**
 * Calls every route once. `{…}` in a path marks the value of a parameter. The routes change only objects whose names
 * start with `api`.
 */
export async function apiKeys(
  nodes: Nodes,
  onResponse?: (route: string, status: number, body: unknown) => void,
): Promise<Names> {
  const names: Names = {};
  const call = async (route: string, body?: unknown, api = nodes.api) => {
    const response = await api.attempt(route.replace(/[{}]/g, ''), body);
    onResponse?.(route, response.status, response.body);
    names[route.replace(/\{[^}]*\}/g, '{}').replace(/\?.*/, '')] = [
      `status ${response.status}`,
      ...stable(keyPaths(response.body)),
    ];
    return response.body;
  };
  const get = async (...paths: string[]) => {
    for (const path of paths) await call(`GET ${path}`);
  };

  await call('GET /login/oidc');
  await call('POST /login/oidc', { returnTo: '' });
  await call('POST /login/oidc/token', { url: '', secret: '' });
  const { token } = await call('POST /login', { user: 'admin', password: PASSWORD });
  await call('DELETE /login', undefined, apiClient(nodes.api.url, { authorization: `Bearer ${token}` }));
  await call('POST /users', { name: 'api', password: PASSWORD });
  await call('PATCH /users/{api}', { admin: false });
  await call('POST /acls', RULE);
  await call('POST /bans', { type: 'user', name: 'api', until: 2 ** 50 });
  await get('/login', '/users', '/acls', '/bans', '/audit', '/node', '/settings', '/topic-settings', '/openapi.json');
  await call('DELETE /bans?type=user&name=api');
  await call(`DELETE /acls?${new URLSearchParams(RULE)}`);
  await call('DELETE /users/{api}');

  const message = { key: 'k', value: 'v', headers: [{ key: 'h', value: 'v' }] };
  await call('POST /topics', { name: 'api' });
  await call('PATCH /topics/{api}', { settings: { retentionBytes: 2 ** 30 } });
  await call('POST /topics/{api}/messages', { messages: [message, message] });
  await call('PUT /topics/{api}/access', { mode: 'read-write' });
  await call('POST /groups/{api}/commit', { topic: 'api', cursor: '0:1' });
  await call('POST /groups/{api}/reset', { topic: 'api', to: 'begin' });
  await call('PUT /alerts/rules/{api}', { measure: 'lagMessages', subject: 'api', above: 0, forMs: 0 });
  await until('the alert', async () => (await call('GET /alerts?search=api')).total > 0);
  await until('the group', async () => (await call('GET /topics/{api}/groups')).total > 0);
  await get('/alerts/events?search=api', '/alerts/rules', '/overview', '/groups', '/groups/{api}', '/topics');
  await get(...['', '/partitions', '/access', '/messages', '/lookup?key=k'].map((path) => `/topics/{api}${path}`));
  await call('DELETE /alerts/rules/{api}');
  await call('DELETE /groups/{api}');

  await call('POST /queues', { name: 'api', topics: ['api'] });
  await call('PATCH /queues/{api}', { settings: { deliveriesMax: 3 } });
  await get('/queues', '/queues/{api}', '/dead-letters', '/dead-letters/{api-work}');
  await call('POST /queues/{api}/purge');
  await call('POST /queues/{api}/unpark', { action: 'retry' });
  await call('POST /queues/{api}/reset', { topic: 'api', to: 'begin' });
  await call('DELETE /queues/{api}');
  await call('POST /dead-letters/{api-work}/redrive');
  await call('POST /dead-letters/{api-work}/discard');

  const scheduled = await call('POST /scheduled', { topic: 'api', message, delayMs: 3_600_000 });
  await get('/scheduled?topic=api');
  const { handle } = await call(`PATCH /scheduled/{${scheduled.handle}}`, { delayMs: 7_200_000 });
  await call(`DELETE /scheduled/{${handle}}`);

  await get('/archives', '/archives/{archived}/messages?key=kept');
  await call('POST /archives/{archived}/restore', { into: 'api' });
  await call('PUT /topics/{api}/schema', { value: ['AVRO-part'] });
  await get('/schemas', '/topics/{api}/schema');
  await call('DELETE /topics/{api}/schema');
  await call('POST /schemas/decode', { value: Buffer.of(0, 0, 0, 0, 1, 14).toString('base64') });

  const device = await nodes.mqtt({ clientId: 'api-device' });
  await get(
    '/amqp/vhosts',
    '/amqp/queues',
    '/amqp/exchanges',
    '/amqp/bindings',
    '/mqtt/sessions',
    '/mqtt/sessions/{api}',
  );
  const { items } = await call('GET /clients?search=api-device');
  await call(`DELETE /clients/{${items[0]?.id}}`);
  await device.closed();

  await get('/plugins', '/cluster', '/cluster/tree');
  for (const action of ['enable', 'reload', 'disable']) await call(`POST /plugins/{redact}/${action}`);
  // A plan has keys only if there is something to move. A standalone node refuses these replicas.
  await nodes.api('POST /topics', { name: 'skewed', partitions: 6 });
  for (let partition = 0; partition < 6; partition++)
    await nodes.api.attempt(`PUT /topics/skewed/partitions/${partition}/replicas`, { replicas: [1, 2, 3] });
  await call('POST /cluster/rebalance', { dryRun: true });
  await nodes.api('DELETE /topics/skewed');
  await call('POST /cluster/nodes/{1}/drain', { cancel: true });
  await call('DELETE /cluster/nodes/{9}');
  const { replicas = [1] } = (await nodes.api('GET /topics/api/partitions')).items[0];
  await call('PUT /topics/{api}/partitions/{0}/replicas', { replicas });
  await call('DELETE /topics/{api}');
  return names;
}

const COMMANDS = [
  'queue list',
  'queue describe work',
  'dlq list work',
  'dlq show work 0:0',
  'scheduled list reminders',
  'find orders --key key-a',
  'topic describe tiered',
  'group describe billing',
  'cluster status',
  'plugin list',
  'user list',
  'acl list',
  'acl topic orders',
  'ban list',
];

async function runCommand(checkout: string, args: string[], environment = {}) {
  const run: typeof cli = (await load(checkout, 'src/cli/index.ts')).cli;
  const console = testConsole('', environment);
  return { code: await run(args, testDependencies(), console), output: console.out() };
}

/** The exit code and `--json` keys of commands that change nothing. */
export async function commandKeys(checkout: string, { cluster }: Nodes): Promise<Names> {
  const environment = {
    CALLBOARD_SERVER: cluster.servers.join(),
    CALLBOARD_USER: 'admin',
    CALLBOARD_PASSWORD: PASSWORD,
  };
  const names: Names = {};
  for (const command of COMMANDS) {
    const { code, output } = await runCommand(checkout, [...command.split(' '), '--json'], environment);
    names[command] = [`exit ${code}`, ...(output === '' ? [] : stable(jsonKeys(output)))];
  }
  return names;
}

/** Only the declarations, because which samples exist depends on timing. */
export const metricTypes = async ({ api }: Nodes): Promise<Names> => ({
  '/metrics': metricNames(await api.metrics()).filter((name) => !name.includes('{')),
});

/** The exports, the settings, and the flags of every command. */
export async function staticNames(checkout: string): Promise<Names> {
  // Release 0.2.0 has the table one folder up.
  const table = existsSync(join(checkout, 'src/settings.ts')) ? 'src/settings.ts' : 'src/settings/settings.ts';
  const names: Names = { settings: settingNames((await load(checkout, table)).settingDescriptions) };
  for (const path of ['src/client/index.ts', 'src/node.ts', 'src/testing/index.ts', 'src/plugins/index.ts'])
    names[path] = await exportedNames(join(checkout, path));
  const commands: string[][] = [[]];
  for (const command of commands) {
    const short = await runCommand(checkout, [...command, '--help']);
    const { output } =
      command.length === 1 && /^ {2}--help-all/m.test(short.output)
        ? await runCommand(checkout, [...command, '--help-all'])
        : short;
    names[['callboard', ...command].join(' ')] = unique(output.match(/(?<=^ {2}(-\w, )?)--[a-z-]+/gm) ?? []);
    const listed = /^Commands:\n(.*?)(\n\n|$(?!\n.))/ms.exec(output)?.[1] ?? '';
    for (const name of listed.match(/(?<=^ {2})[a-z-]+/gm) ?? [])
      if (name !== 'help') commands.push([...command, name]);
  }
  return names;
}
