/** A real Mosquitto and a node with its imported files admit the same clients, and give them the same topics. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { connectAsync } from 'mqtt';
import { issue } from '../../../runtime/net/certificates.ts';
import { planMosquitto } from '../../../src/cli/import/mosquitto.ts';
import { folderFor } from '../../support/connectors/peers.ts';
import { findProgram } from '../../support/find-program.ts';
import { sized } from '../../support/long.ts';
import { MISTAKES, NAMES, type Ports, SCHEMES, Speller, USERS } from '../../support/mosquitto-files.ts';
import { callboard, freePort } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = needs('mosquitto');
const MOSQUITTO = findProgram('mosquitto') ?? 'mosquitto';
const FIRST_SEED = Number(process.env.TEST_SEED ?? 2);
const SEEDS = sized(3, 60);

const authority = issue('authority');
const server = issue('server', authority);
const CERTIFICATES = {
  none: {},
  valid: issue('lamp', authority),
  wildcard: issue('x#y', authority),
  foreign: issue('lamp', issue('other')),
};
const LOGINS: { username?: string; password?: string; clientId?: string }[] = [
  {},
  { username: 'lamp' },
  { username: 'lamp', password: 'new' },
  ...USERS.map((username) => ({ username, password: 'old' })),
  { clientId: 'guest#1' },
  { username: 'zoë', password: 'old', clientId: 'phone+1' },
];
const CLIENTS = SCHEMES.flatMap((scheme) =>
  scheme === 'mqtt'
    ? LOGINS.map((login) => ({ scheme: scheme as keyof Ports, label: 'none', options: login }))
    : Object.entries(CERTIFICATES).flatMap(([label, pem]) =>
        [LOGINS[0], LOGINS[4]].map((login) => ({ scheme, label, options: { ...login, ...pem } })),
      ),
);

function save(t: ExecutionContext, files: Record<string, string>): string {
  const folder = folderFor(t);
  for (const name of ['conf.d', 'web.d']) mkdirSync(join(folder, name));
  const pems = { 'server.crt': server.cert, 'server.key': server.key, 'ca.crt': authority.cert };
  for (const [name, text] of Object.entries({ ...pems, ...files })) writeFileSync(join(folder, name), text);
  return folder;
}

const denied = (): null => null;

/** Lists the clients that may connect, the names that each may publish, and those that it receives. */
async function permitted(ports: Ports, candidates: typeof CLIENTS): Promise<string[]> {
  const facts = new Set<string>();
  const attempts = candidates.map(async ({ scheme, label, options }) => {
    const who = `${options.username}:${options.password} as ${options.clientId} on ${scheme} with certificate ${label}`;
    const common = { protocolVersion: 5, reconnectPeriod: 0, ca: authority.cert } as const;
    const client = await connectAsync(`${scheme}://127.0.0.1:${ports[scheme]}`, { ...common, ...options }, false).catch(
      denied,
    );
    if (client === null) return [];
    facts.add(`${who} connects`);
    client.on('message', (name) => facts.add(`${who} reads ${name}`));
    await client.subscribeAsync('#').catch(denied);
    return [{ who, client }];
  });
  const admitted = (await Promise.all(attempts)).flat();
  await Promise.all(
    admitted.flatMap(({ who, client }) =>
      NAMES.map((name) =>
        client.publishAsync(name, '', { qos: 1 }).then(() => facts.add(`${who} writes ${name}`), denied),
      ),
    ),
  );
  // The response follows the messages that were routed before it.
  await Promise.all(admitted.map(({ client }) => client.unsubscribeAsync('nothing').then(() => client.endAsync(true))));
  return [...facts].sort();
}

for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++)
  test.serial(`both brokers permit the same with the files of TEST_SEED=${seed}`, async (t) => {
    const ports = { mqtt: await freePort(), mqtts: await freePort(), wss: await freePort() };
    const folder = save(t, new Speller(seed).files(ports));
    const path = join(folder, 'mosquitto.conf');
    const { settings, notes } = planMosquitto(path);
    // Without a password file, Mosquitto believes any user name. The import reports that such a client needs an account.
    const needsAccounts = notes.some(({ message }) => message.includes('needs an account'));
    const needsPlainIds = settings['mqtt.wildcardClients'] === 'plain-ids';
    const clients = CLIENTS.filter(
      ({ options }) => !(needsAccounts && options.username) && !(needsPlainIds && options.clientId),
    );

    const mosquitto = spawn(MOSQUITTO, ['-c', path], { cwd: folder });
    t.teardown(() => void mosquitto.kill('SIGKILL'));
    let log = '';
    mosquitto.stderr.on('data', (text) => (log += text));
    await until('Mosquitto', () => log.includes(' running') || mosquitto.exitCode !== null);
    t.is(mosquitto.exitCode, null, log);
    const expected = await permitted(ports, clients);
    mosquitto.kill('SIGKILL');
    await once(mosquitto, 'exit');

    const env = settings['auth.enabled'] ? { CALLBOARD_ADMIN_PASSWORD: 'a password for tests' } : {};
    const node = await startNode({
      engine: 'memory',
      'log.level': 'error',
      ...settings,
      'admin.password': env.CALLBOARD_ADMIN_PASSWORD ?? '',
    });
    t.teardown(() => node.stop());
    t.like(await callboard(['import', 'mosquitto', path], { server: `127.0.0.1:${node.native.port}`, env }), {
      code: 0,
    });
    t.log(`${expected.length} permissions`);
    t.deepEqual(await permitted(ports, clients), expected);
  });

test.serial('the import refuses the mistakes that keep Mosquitto from starting, and names their line', async (t) => {
  const start = `user ${userInfo().username}\nlistener ${await freePort()} 127.0.0.1\n`;
  for (const [file, mistakes] of Object.entries(MISTAKES))
    for (const mistake of mistakes) {
      const [options, acl] = file === 'acl' ? ['acl_file acl', mistake] : [mistake, ''];
      const cwd = save(t, { 'mosquitto.conf': `${start}${options}\n`, acl, passwd: '' });
      const { status } = spawnSync(MOSQUITTO, ['-c', 'mosquitto.conf'], { cwd, timeout: 10_000 });
      t.true(Number(status) > 0, mistake);
      t.throws(() => planMosquitto(join(cwd, 'mosquitto.conf')), { message: new RegExp(`^${file}:\\d: `) }, mistake);
    }
});
