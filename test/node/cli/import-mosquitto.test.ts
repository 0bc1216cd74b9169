/** `callboard import mosquitto`: what it plans for typical files, and an import into a real node. */
import { pbkdf2Sync } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test from 'ava';
import fc from 'fast-check';
import { issue } from '../../../runtime/net/certificates.ts';
import { CommandError } from '../../../src/cli/exit.ts';
import { planMosquitto } from '../../../src/cli/import/mosquitto.ts';
import { rulesOf } from '../../../src/cli/import/mosquitto-access.ts';
import { linesOf } from '../../../src/cli/import/mosquitto-files.ts';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { checkRule, isWithheld, permits } from '../../../src/core/access/rules.ts';
import { resolveSettings } from '../../../src/settings/config.ts';
import { readSettingsFile } from '../../../src/settings/settings-file.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { startMqttNode, Wire } from '../../support/mqtt-wire.ts';
import { seedOf } from '../../support/seeds.ts';

const root = mkdtempSync(join(tmpdir(), 'callboard-import-'));
test.after.always(() => rmSync(root, { recursive: true }));
const machine = { cores: 2, memoryBytes: 2 ** 32, terminal: false };

const salt = Buffer.from('twelve bytes');
const entry = (user: string, password = `${user}-secret`): string =>
  `${user}:$7$101$${salt.toString('base64')}$${pbkdf2Sync(password, salt, 101, 64, 'sha512').toString('base64')}`;

/** Returns the path of the configuration, which ends with the line `last`. */
function write(
  lines: string | Buffer,
  others: Record<string, string | Buffer> = {},
  last = 'check_retain_source false',
): string {
  const configuration = typeof lines === 'string' ? `${lines}\n${last}` : lines;
  const folder = mkdtempSync(join(root, 'case-'));
  for (const [name, content] of Object.entries({ 'mosquitto.conf': configuration, ...others })) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), content);
  }
  return join(folder, 'mosquitto.conf');
}

function plan(...files: Parameters<typeof write>) {
  const { notes, ...rest } = planMosquitto(write(...files));
  resolveSettings({ machine, flags: rest.settings });
  return { ...rest, notes: notes.map(({ at, message }) => `${at} ${message}`).join('\n') };
}

const SECURED = 'password_file /mosquitto/config/passwd\nacl_file /mosquitto/config/acl';
const TLS = 'certfile /absent/cert.pem\nkeyfile /absent/key.pem';

test('listener_allow_anonymous overrides allow_anonymous for its listener only', (t) => {
  const planOf = (text: string) => plan(`${text}\npassword_file /absent/passwd`, { passwd: entry('lamp') });
  const admits = (text: string): boolean => 'mqtt.allowAnonymous' in planOf(text).settings;
  t.true(admits('listener 1883\nlistener_allow_anonymous true\nallow_anonymous false'));
  t.false(admits('listener 1883\nlistener_allow_anonymous false\nallow_anonymous true'));
  t.false(admits('per_listener_settings true\nlistener 1883\nlistener_allow_anonymous true\nallow_anonymous false'));
  const { settings, notes } = planOf(
    'listener 1883 127.0.0.1\nlistener_allow_anonymous true\nlistener 9001\nprotocol websockets',
  );
  t.false('mqtt.wsPort' in settings);
  t.regex(notes, /skipped the listener on port 9001/);
  t.throws(() => planOf('listener_allow_anonymous true\nlistener 1883'), { message: /needs a listener line/ });
});

test('listeners and limits become settings, also from files that Windows has saved', (t) => {
  const text = `listener 1883\nlistener 8883\n${TLS}\nlistener\t9001\nprotocol websockets\n${SECURED}\ninclude_dir /absent/conf.d\nlog_dest stdout\ncheck_retain_source false`;
  const others = {
    passwd: `${entry('lamp')}\r\n`,
    acl: '',
    'conf.d/a.conf': 'max_keepalive 60\npersistent_client_expiration 2w',
    'conf.d/b.off': 'x',
  };
  for (const saved of [text, Buffer.from(`\uFEFF${text.replaceAll('\n', ' \r\n')}`, 'utf16le')]) {
    const { settings, users, notes } = plan(saved, others);
    t.deepEqual(settings, {
      'mqtt.enabled': true,
      'mqtt.host': '0.0.0.0',
      'mqtt.port': 1883,
      'mqtt.tlsPort': 8883,
      'mqtt.wsPort': 9001,
      'mqtt.wildcardClients': 'own-rules',
      'mqtt.wsOrigins': '*',
      'tls.cert': '/absent/cert.pem',
      'tls.key': '/absent/key.pem',
      'tls.except': 'native,kafka,mqtt,amqp,rocketmq,admin',
      'mqtt.keepAliveMsMax': 60_000,
      'mqtt.sessionExpiryMsMax': 14 * 86_400_000,
      'auth.enabled': true,
      'mqtt.onDenied': 'drop',
      'auth.allowCleartext': true,
    });
    t.deepEqual(
      users.map(({ name }) => name),
      ['lamp'],
    );
    t.regex(notes, /^\S+ the ACL file grants nothing.*$/);
  }
});

test('no listener is opened wider than it was', (t) => {
  const files = { passwd: entry('lamp'), acl: '' };
  const local = plan(`listener 1883 localhost\nlistener 8883\n${TLS}\n${SECURED}`, files);
  t.like(local.settings, { 'mqtt.port': 8883, 'mqtt.tlsPort': undefined, 'auth.allowCleartext': undefined });
  t.notRegex(String(local.settings['tls.except']), /mqtt/);
  t.regex(local.notes, /conf:1 skipped the listener on port 1883: all MQTT listeners share mqtt.host/);
  const mixed = plan(
    `per_listener_settings true\nlistener 1884\nallow_anonymous true\nlistener 1883\n${SECURED}`,
    files,
  );
  t.like(mixed.settings, { 'mqtt.port': 1883, 'mqtt.allowAnonymous': undefined });
  t.regex(mixed.notes, /port 1884: its logins or rights differ/);
  const certified = plan(`listener 8883\n${TLS}\nrequire_certificate true\nallow_anonymous true`);
  t.like(certified.settings, { 'auth.enabled': true, 'mqtt.allowAnonymous': undefined });
  t.like(plan('').settings, { 'mqtt.host': '127.0.0.1', insecure: undefined, 'auth.enabled': undefined });
  t.like(plan('listener 1883\nallow_anonymous true').settings, { insecure: true });
});

test('an option that limited clients is reported with what a node allows instead', (t) => {
  const lines = [
    'max_qos 0',
    'retain_available false',
    'accept_protocol_versions 5',
    'allow_zero_length_clientid false',
  ];
  for (const line of lines)
    t.regex(
      plan(`listener 1883\n${SECURED}\n${line}`, { passwd: '', acl: '' }).notes,
      /^mosquitto.conf:4 skipped .*, and a node /,
      line,
    );
});

test('an ACL file is refused while check_retain_source is on, as it is by default', (t) => {
  const read = (last: string) => plan(`listener 1883\n${SECURED}`, { passwd: '', acl: '' }, last);
  t.throws(() => read(''), { message: /^mosquitto.conf:3: check_retain_source is on by default, but/ });
  t.throws(() => read('check_retain_source true'), { message: /^mosquitto.conf:4: check_retain_source is on, but/ });
  t.is(read('check_retain_source false').settings['mqtt.wildcardClients'], 'own-rules');
});

test('what cannot be taken is reported by line, without secrets', (t) => {
  const { notes, users } = plan(
    `listener 1883\n${SECURED}\nconnection cloud\nremote_password hunter2\ntopic # both\nmax_qos 1\nmax_queued_messages 0\nplugin /x.so\nplugin_opt_key hunter2`,
    {
      passwd: `plain:hunter2\nhunter2\n${entry('a')}\n${entry('a', 'new')}\n${entry('*')}`,
      acl: 'user a\ntopic read *\ntopic deny a/%u\nuser *',
    },
  );
  t.deepEqual(
    notes.match(/^\S+/gm),
    ['4', '7', '8', '9']
      .map((line) => `mosquitto.conf:${line}`)
      .concat('passwd:1', 'passwd:2', 'passwd:4', 'passwd:5', 'acl:2', 'acl:3', 'acl:4', 'mosquitto.conf:3'),
  );
  t.notRegex(notes, /hunter2/);
  t.is(users.length, 1);
  t.throws(() => plan(SECURED), { message: /cannot read \/mosquitto\/config\/passwd/ });
  t.throws(() => plan(entry('a')), { message: /not a Mosquitto configuration/ });
});

test('an ACL file that grants nothing is reported', (t) => {
  const notesFor = (acl: string) => plan(`listener 1883\n${SECURED}`, { passwd: entry('lamp'), acl }).notes;
  for (const acl of ['', '# none yet\n', 'user lamp\n']) t.regex(notesFor(acl), /grants nothing/);
  t.notRegex(notesFor('user lamp\ntopic a/#\n'), /grants nothing/);
});

test('a comment after a number or a choice changes nothing', (t) => {
  const lines = ['listener 1883', 'allow_anonymous true', 'max_keepalive 60', 'listener 9001', 'protocol websockets'];
  for (const comment of ['  # for the sensors', ' #127.0.0.1'])
    t.deepEqual(plan(lines.map((line) => line + comment).join('\n')), plan(lines.join('\n')));
});

test('a restriction without an equivalent closes the listener, withholds the rights or stops the import', (t) => {
  const open = `listener 8883\nallow_anonymous true\n${TLS}\n`;
  const certified = 'cafile /absent/ca.pem\nrequire_certificate 1\n';
  for (const lines of [
    `${certified}crlfile /absent/crl.pem`,
    `${certified}use_subject_as_username true`,
    'capath /absent\nrequire_certificate true',
    'use_identity_as_username true',
    'psk_hint devices',
    'tls_version tlsv1.3',
    'ciphers AES256-SHA',
    'ciphers_tls1.3 TLS_AES_256_GCM_SHA384',
    'socket_domain ipv6',
  ])
    t.like(plan(open + lines).settings, { 'mqtt.enabled': false, 'auth.enabled': true }, lines);
  t.like(plan(`${open}listener 9001\nprotocol websockets\n${TLS}\n${certified}`).settings, {
    'mqtt.wssPort': undefined,
  });
  t.notRegex(String(plan(`${open}protocol websockets`).settings['tls.except']), /mqtt/);
  for (const name of ['plugin', 'auth_plugin', 'plugin_use'])
    t.deepEqual(plan(`${open}acl_file acl\n${name} x`, { acl: 'pattern #' }).rules, []);
  for (const line of ['clientid_prefixes a', 'use_username_as_clientid 1', 'websockets_origin a', 'hunter2'])
    t.throws(() => plan(open + line), { message: /^mosquitto.conf:5: (?!.*hunter2)/ });
  t.throws(() => plan('listener 1883\n# off\rallow_anonymous true'), { message: /line 2 .* carriage return/ });
  t.throws(() => plan(`${open}include_dir more\n${certified}`, { 'more/a.conf': 'listener 1' }), {
    message: /may lose cafile/,
  });
  t.throws(() => plan(`${open}include_dir /absent/conf.d/`), { message: /there is no folder/ });
});

test('the lowest connection limit is kept, and TLS options that restrict nothing close no listener', (t) => {
  const text = `listener 1883\nciphers HIGH\nmax_connections -1\nlistener 8883\n${TLS}\ntls_version tlsv1.2\n`;
  t.like(plan(text).settings, { 'mqtt.port': 1883, 'mqtt.tlsPort': 8883, 'limits.connections': undefined });
  t.like(plan(`${text}max_connections 9\nmax_connections 50 # few`).settings, { 'limits.connections': 50 });
  t.like(plan(`${text}max_connections 50\nglobal_max_connections 61`).settings, { 'limits.connections': 30 });
  t.throws(() => plan(`${text}max_connections few`), { message: /max_connections is few; expected a number/ });
});

test('no password is imported that Mosquitto may refuse', (t) => {
  const namesIn = (...lines: string[]) =>
    plan('password_file passwd', { passwd: lines.join('\n') }).users.map(({ name }) => name);
  const fleet = Array.from({ length: 40 }, (_, index) => `device-${index}`);
  t.deepEqual(namesIn(entry('a'), entry('a', 'new'), ...fleet.map((name) => entry(name))), fleet);
  t.deepEqual(namesIn(`\uFEFF${entry('a')}`, `b:$rabbitmq-sha256$${'A'.repeat(48)}`, entry('c')), ['c']);
});

test('where a certificate is the login, neither SCRAM nor a special name gets around its rules', async (t) => {
  const authority = issue('authority');
  const { cert, key } = issue('node', authority);
  const options = 'certfile cert\nkeyfile key\ncafile ca\nrequire_certificate true\nuse_identity_as_username true';
  const { settings } = plan(`listener 8883 localhost\n${options}`, { cert, key, ca: authority.cert });
  const node = await startMqttNode({ ...settings, 'mqtt.port': 0, 'admin.password': 'own-secret' });
  t.teardown(() => node.stop());
  const login = async (name: string | null, properties = {}) => {
    const tls = { ca: authority.cert, ...(name !== null && issue(name, authority)) };
    const wire = await Wire.connect(node.port, { clientId: '', properties }, tls);
    wire.socket.destroy();
    return wire.connack.reasonCode;
  };
  const scram = { authenticationMethod: 'SCRAM-SHA-256', authenticationData: Buffer.from('n,,n=admin,r=0123456789') };
  t.deepEqual(
    await Promise.all([login('lamp'), login('admin'), login('ANONYMOUS'), login('lamp', scram), login(null, scram)]),
    [0, 0x86, 0x86, 0x86, 0x86],
  );
  t.throws(() => resolveSettings({ machine, flags: { ...settings, 'auth.enabled': false } }), {
    message: /needs tls.ca and auth.enabled/,
  });
});

/** Mosquitto's order: the user's denials, the user's grants, the patterns' denials, the patterns' grants. */
function mosquittoAllows(
  acl: readonly (readonly [string, string, string])[],
  user: string,
  action: string,
  name: string,
) {
  const matches = (filter: string) =>
    new RegExp(`^${`/${filter.replaceAll('%u', user)}`.replaceAll('+', '[^/]*').replace('/#', '(/.*)?')}$`).test(
      `/${name}`,
    );
  for (const owner of [user, '*']) {
    const accesses = acl.filter(([who, , filter]) => who === owner && matches(filter)).map(([, access]) => access);
    if (accesses.includes('deny')) return false;
    if (accesses.some((access) => access.includes(action))) return true;
  }
  return false;
}

test("the rules never grant more than Mosquitto's, and as much unless a note says otherwise", (t) => {
  const line = fc
    .tuple(
      fc.constantFrom('a', 'b', '*'),
      fc.constantFrom('read', 'write', 'readwrite', 'deny'),
      fc.constantFrom('#', 'a', '+', 'a/#', '+/b', 'a/+', '%u/#'),
    )
    .filter(([who, , filter]) => who === '*' || !filter.includes('%'));
  const check = fc.property(fc.array(line, { maxLength: 6 }), (acl) => {
    const text = acl.map(
      ([who, access, filter]) => `${who === '*' ? 'pattern' : `user ${who}\ntopic`} ${access} ${filter}`,
    );
    let notes = 0;
    const { rules } = rulesOf(linesOf('acl', text.join('\n')), ['a', 'b'], () => notes++);
    // The account `later` is added after the import.
    for (const user of ['a', 'b', 'later'])
      for (const action of ['read', 'write'] as const)
        for (const name of ['a', 'b', 'a/a', 'a/b', 'b/b', 'a/b/c']) {
          const own = rules.filter((rule) => rule.user === user || rule.user === '*');
          const [ours, theirs] = [
            permits(own, { user }, action, { type: 'mqtt', name }),
            mosquittoAllows(acl, user, action, name),
          ];
          if (ours !== theirs && (ours || (notes === 0 && user !== 'later'))) return false;
        }
    return true;
  });
  t.notThrows(() => fc.assert(check, { seed: seedOf(1), numRuns: 500 }));
});

test('a pattern reaches no user that Mosquitto would deny, and its deny spares unrelated names', (t) => {
  const imported = (text: string, users: string[]) => {
    const notes: string[] = [];
    const { rules, wildcardClients } = rulesOf(linesOf('acl', text), users, (at, message) =>
      notes.push(`${at} ${message}`),
    );
    const writes = (user: string, name: string, client = 'c') =>
      permits(
        rules.filter((rule) => [user, '*'].includes(rule.user) && !isWithheld(rule, { user, client }, wildcardClients)),
        { user, client },
        'write',
        { type: 'mqtt', name },
      );
    return { writes, notes: notes.join('\n') };
  };
  const exempt = imported('user a\ntopic #\npattern u/%u/#\npattern deny u/%u/locked\npattern open', ['a', 'b']);
  t.deepEqual(
    ['a', 'b', 'later'].map((user) => exempt.writes(user, `u/${user}/locked`)),
    [true, false, false],
  );
  t.true(exempt.writes('b', 'u/b/x') && exempt.writes('later', 'open'));
  t.regex(
    exempt.notes,
    /^acl:3 stored for each imported user, because the pattern deny at acl:4 .*\nacl:3 client ids with \+ or # .*$/,
  );
  t.false(exempt.writes('b', 'u/b/x', 'c#'));
  const { writes } = imported('user a\ntopic tele/#\npattern deny cfg/%c/key\npattern cfg/#', ['a', 'site+7']);
  t.deepEqual(
    [writes('a', 'tele/x', 'x/y'), writes('a', 'cfg/x/y/key', 'x/y'), writes('a', 'cfg/x'), writes('site+7', 'cfg/x')],
    [true, false, true, false],
  );
});

test('any ACL text gives only valid rules, or is refused', (t) => {
  const word = fc.oneof(
    fc.constantFrom('user', 'topic', 'pattern', 'deny', 'read', '#', '+', '/', '*', '%u', '\n'),
    fc.string({ unit: 'binary', maxLength: 4 }),
  );
  const check = fc.property(fc.array(word, { maxLength: 12 }), (parts) => {
    try {
      const { rules } = rulesOf(linesOf('acl', `topic deny ${parts.join(' ')}`), ['a'], () => {});
      return rules.every((rule) => checkRule(rule) === null);
    } catch (error) {
      return error instanceof CommandError;
    }
  });
  t.notThrows(() => fc.assert(check, { seed: seedOf(1), numRuns: 1_000 }));
});

test('an import can be repeated, keeps existing accounts, and a dry run changes nothing', async (t) => {
  const node = await startMqttNode({ 'auth.enabled': true, 'admin.password': 'own-secret', 'log.level': 'error' });
  t.teardown(() => node.stop());
  const path = write(`listener 1883\n${SECURED}`, {
    passwd: [entry('lamp'), entry('admin')].join('\n'),
    acl: 'pattern readwrite devices/%u/#',
  });
  const file = join(dirname(path), 'callboard.yaml');
  const run = async (...flags: string[]) => {
    const console = testConsole('', { CALLBOARD_ADMIN_PASSWORD: 'own-secret', CALLBOARD_SERVER: node.server });
    t.is(
      await cli(['import', 'mosquitto', path, '--settings', file, ...flags], testDependencies(), console),
      0,
      console.err(),
    );
    return console.out();
  };
  const client = await connect({ server: node.server, user: 'admin', password: 'own-secret' });
  t.teardown(() => client.close());
  t.regex(await run('--dry-run'), /Would import 2 users and 2 rules/);
  t.deepEqual(await client.access().rules(), []);
  t.regex(await run(), /Imported 1 user and 2 rules.*passwd:2: user admin already has an account/s);
  const login = (username: string, password: string) => node.connect({ username, password: Buffer.from(password) });
  const lamp = await login('lamp', 'lamp-secret');
  t.like(JSON.parse(await run('--json')), { users: ['lamp'] });
  t.deepEqual([await lamp.publish('devices/lamp/on', '1'), await lamp.publish('devices/fan/on', '1')], [0, 0x87]);
  t.is((await login('admin', 'admin-secret')).connack.reasonCode, 0x86);
  await lamp.disconnect();
  t.true(
    resolveSettings({ machine, file: readSettingsFile(file, readFileSync(file, 'utf8')) }).settings['auth.enabled'],
  );
});

test('a user who is missing from the password file gets its denials, but no rights', (t) => {
  const notes: string[] = [];
  const text = 'topic read open\nuser gone\ntopic #\ntopic deny secret\npattern read all\nuser a\ntopic own';
  const { rules } = rulesOf(
    linesOf('acl', text),
    ['a'],
    (at, message) => notes.push(`${at} ${message}`),
    new Set(['a']),
  );
  t.deepEqual(
    rules.map(({ effect, name }) => `${effect} ${name}`),
    ['allow open', 'deny secret', 'allow all', 'allow own'],
  );
  t.regex(notes.join(), /^acl:2 skipped the rights of user gone/);
});

test('a listener is left out if Mosquitto checks TLS or certificates without a certfile', (t) => {
  for (const lines of [
    'enable_proxy_protocol 2\nrequire_certificate true',
    'require_certificate 1\nuse_identity_as_username true\nenable_proxy_protocol 2 # HAProxy',
    'enable_proxy_protocol 2\nproxy_protocol_v2_require_tls true',
    'protocol websockets\nenable_proxy_protocol 2\nrequire_certificate true',
    `enable_proxy_protocol 1\n${TLS}`,
    'require_certificate true\nuse_identity_as_username true',
    'protocol websockets\nrequire_certificate true',
    'enable_proxy_protocol 2\nrequire_certificate true\nlistener 9001\nprotocol websockets',
  ]) {
    const { settings, notes } = plan(`listener 1883\n${lines}\nallow_anonymous true`);
    t.false(settings['mqtt.enabled'], lines);
    t.falsy(settings.insecure, lines);
    t.regex(notes, /skipped the listener on port 1883/);
    t.notRegex(notes, /no effect/);
  }
  const { settings, notes } = plan(
    'listener 1884\nenable_proxy_protocol 2\nrequire_certificate true\nlistener 1885\nenable_proxy_protocol 1',
  );
  t.is(settings['mqtt.port'], 1885);
  t.regex(notes, /conf:5 skipped enable_proxy_protocol: the port takes direct connections/);
});

test('an option whose listener depends on the version of Mosquitto stops the import', (t) => {
  t.throws(() => plan(`listener 1884\nport 1883\n${TLS}`), { message: /conf:3: Mosquitto 2.0 and 2.1 give certfile/ });
  t.notThrows(() => plan(`listener 1884\nport 1883\nlistener 8883\n${TLS}`));
});

test('a low limit is not replaced by a generous default', (t) => {
  const { settings } = plan('message_size_limit 1000\nmax_packet_size 5000\nglobal_max_clients 3');
  t.like(settings, { 'mqtt.packetBytesMax': 1_000, 'mqtt.sessionsMax': 16 });
});
