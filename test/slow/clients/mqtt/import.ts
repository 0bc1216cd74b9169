/** Imports the password and ACL files of a real Mosquitto, and compares both brokers' verdicts. */
import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { execFileSync } from 'node:child_process';
import { chmodSync } from 'node:fs';
import { freePorts } from '../../../../src/testing/free-ports.ts';
import { callboard } from '../../../support/node.ts';
import { until } from '../../../support/until.ts';
import type { Run } from '../stage.ts';
import { deployIn } from './installations.ts';
import type { Workshop } from './programs.ts';

const PASSWORDS = { root: 'röot pass:word', dash: 'dash', lamp: 'lamp', 'old device': 'old', nobody: 'nobody' };
const ACL = [
  ...['topic read public/#', 'topic write inbox'],
  ...['user root', 'topic #'],
  ...['user dash', 'topic read #', 'topic deny home/secret/#', 'topic readwrite home/+/set'],
  ...['user old device', 'topic write living room/+', 'topic read  home/secret/code'],
  ...[
    'pattern readwrite users/%u/#',
    'pattern write fleet/%c/state',
    'pattern deny users/+/locked',
    'pattern read end',
  ],
];
const NAMES = [
  ...[
    'public',
    'public/news',
    'inbox',
    'home/secret',
    'home/secret/code',
    'home/secret/set',
    'home/hall/set',
    'living room/lamp',
  ],
  ...['users/lamp', 'users/lamp/a/b', 'users/lamp/locked', 'users/dash/a', 'users/old device/a', 'users/ANONYMOUS/a'],
  ...['fleet/id-lamp/state', 'fleet/id-anonymous/state', 'fleet/other/state'],
];
const SURE = { qos: 1 } as const;

/** For each user, the names that it may write and read. A last message to `end` shows that no other is on its way. */
async function verdicts(workshop: Workshop, port: number): Promise<Record<string, unknown>> {
  const login = (username: string, password?: string) =>
    workshop.client(port, { clientId: `id-${username}`, ...(password !== undefined && { username, password }) });
  const root = await workshop.client(port, { username: 'root', password: PASSWORDS.root });
  await root.subscribeAsync('#', SURE);
  const drained = async (received: string[]): Promise<string[]> => {
    await root.publishAsync('end', '', SURE);
    await until('the last message', () => [root.received, received].every((messages) => messages.includes('end=')));
    const names = received.splice(0).filter((message) => message.endsWith('=probe'));
    root.received.length = 0;
    return names.sort();
  };
  const table: Record<string, unknown> = {};
  for (const [user, password] of [...Object.entries(PASSWORDS), ['anonymous'] as const]) {
    const client = await login(user, password);
    for (const name of NAMES) await client.publishAsync(name, 'probe', SURE);
    const writes = await drained(root.received);
    await client.subscribeAsync('#', SURE);
    for (const name of NAMES) await root.publishAsync(name, 'probe', SURE);
    table[user] = { writes, reads: await drained(client.received) };
    await client.endAsync();
  }
  for (const user of ['dash', 'old device', 'stranger'])
    table[`${user} with a wrong password`] = await login(user, 'wrong').then(Boolean, () => false);
  return table;
}

export async function checkImport(workshop: Workshop, { nodes }: Run): Promise<void> {
  const passwords = workshop.file('passwd', []);
  for (const [user, password] of Object.entries(PASSWORDS))
    execFileSync('mosquitto_passwd', [
      ...(user === 'old device' ? ['-H', 'sha512'] : []),
      '-b',
      passwords,
      user,
      password,
    ]);
  chmodSync(passwords, 0o644);
  const port = await freePorts();
  const file = workshop.file('mosquitto.conf', [
    `listener ${port} 127.0.0.1`,
    'allow_anonymous true',
    `password_file ${passwords}`,
    `acl_file ${workshop.file('acl', ACL)}`,
    'check_retain_source false',
  ]);
  await workshop.serve(port, 'mosquitto', '-c', file);
  const planned = JSON.parse((await callboard(['import', 'mosquitto', file, '--dry-run', '--json'])).stdout);
  deepStrictEqual(
    planned.notes.map(({ at, message }: { at: string; message: string }) => `${at} ${message.split(',')[0]}`),
    ['acl:12 stored for each imported user', 'acl:12 client ids with + or # get no rights'],
  );
  const env = { CALLBOARD_ADMIN_PASSWORD: 'a password for tests' };
  const settings = { ...planned.settings, 'mqtt.port': 0, 'admin.password': env.CALLBOARD_ADMIN_PASSWORD };
  const deployment = await deployIn(workshop, nodes, settings);
  const imported = await callboard(['import', 'mosquitto', file], { server: deployment.servers.join(), env });
  strictEqual(imported.code, 0, imported.stderr);
  const expected = await verdicts(workshop, port);
  ok(JSON.stringify(expected).split('=probe').length > NAMES.length * 3, 'Mosquitto allows a fair part of the names');
  deepStrictEqual(await verdicts(workshop, deployment.ports('mqtt.port').at(-1) as number), expected);
}
