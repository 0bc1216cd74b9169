/** Saved connections, shell completion, aliases and the short help, against a real node. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import anyTest from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { GIB } from '../../../src/model/limits.ts';
import { KAFKA_NAMES } from '../../../src/model/topics/topic-setting-text.ts';
import { topicConfigs } from '../../../src/protocols/kafka/config/configs.ts';
import { resolveSettings } from '../../../src/settings/config.ts';
import { settingDescriptions } from '../../../src/settings/settings.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { startNode } from '../../support/start.ts';

const test = anyTest.serial;
const home = mkdtempSync(join(tmpdir(), 'callboard-profiles-'));
const passwordFile = join(home, 'password');
writeFileSync(passwordFile, 'a-long-password\r\n');
const node = await startNode({
  data: join(home, 'data'),
  engine: 'memory',
  'topics.engine': 'local',
  'auth.enabled': true,
  'admin.password': 'a-long-password',
});
const server = `127.0.0.1:${node.native.port}`;
anyTest.after.always(() => node.stop().finally(() => rmSync(home, { recursive: true })));

async function run(words: string | string[], environment = {}) {
  const console = testConsole('', { HOME: home, ...environment });
  const argv = typeof words === 'string' ? words.split(' ') : words;
  const code = await cli(argv, { ...testDependencies(), settings: settingDescriptions }, console);
  return { code, out: console.out(), err: console.err() };
}
const complete = async (line: string) =>
  (await run(['completion', 'bash', '--line', `callboard ${line}`])).out.split('\n').slice(0, -1);

test('a profile supplies the address and the login, and stores no secret', async (t) => {
  t.is((await run(`profile save prod --server ${server} --user admin --password-file ${passwordFile}`)).code, 0);
  t.false(readFileSync(join(home, '.config/callboard/profiles.json'), 'utf8').includes('a-long-password'));
  t.is((await run('status --profile prod')).code, 0);
  t.is((await run('status', { CALLBOARD_PROFILE: 'prod' })).code, 0);
  t.regex((await run('status --profile prd')).err, /did you mean prod/);
  await run('profile use prod');
  t.regex((await run('profile ls')).out, /prod \(current\)/);
  t.is((await run('status')).code, 0);
});

test("the current profile's login does not go to a server that the command names", async (t) => {
  t.regex((await run(`status --server ${server}`)).err, /CALLBOARD_USER/);
  t.regex((await run('status', { CALLBOARD_SERVER: server })).err, /CALLBOARD_USER/);
});

test("topic commands take several names and Kafka's config names", async (t) => {
  await run('topic create orders offers --set retention.ms=2d --set max.message.bytes=5000');
  await run('topic create prices --set cleanup.policy=compact');
  const { out } = await run('topic ls');
  t.regex(out, /offers .* 2d +delete\norders .* 2d +delete\nprices .* forever +compact/);
  t.is((await run('topic describe orders offers --json')).out.match(/"batchBytesMax":5000/g)?.length, 2);
  t.regex((await run('topic create x --set preallocate=true')).err, /unknown topic setting/);
  for (const [kafka, own] of KAFKA_NAMES) t.is(topicConfigs.get(kafka)?.setting, own);
  t.is((await run('produce orders hello')).code, 0);
  t.regex((await run('consume orders -e')).out, /hello/);
});

test('a command of the admin API finds its port through the node', async (t) => {
  t.regex((await run('archive find orders')).err, /remote\.url/);
});

test('completion offers commands, options and names', async (t) => {
  t.deepEqual(await complete('to'), ['topic']);
  t.deepEqual(await complete('topic de'), ['delete', 'describe']);
  t.deepEqual(await complete('topic describe orders o'), ['offers', 'orders']);
  t.deepEqual(await complete('sub --exit'), ['--exit-at-end']);
  t.deepEqual(await complete('sub --json p'), ['prices']);
  t.deepEqual(await complete('topic alter orders --set retentionM'), ['retentionMs=']);
  t.deepEqual(await complete('config set log.'), ['log.level']);
  t.deepEqual(await complete('status --profile '), ['prod']);
  t.deepEqual(await complete(`--server ${server} sub o`), [], 'without a login');
  const script = `callboard() { echo "$4"; }\n${(await run('completion bash')).out}
    COMP_LINE='callboard topic' COMP_POINT=12; _callboard; echo "\${COMPREPLY[0]}"`;
  t.is(execFileSync('bash', ['-c', script], { encoding: 'utf8' }), 'callboard to\n');
});

test('a damaged profile file is named', async (t) => {
  writeFileSync(join(home, '.config/callboard/profiles.json'), '{"profiles":{"prod":{"sever":"x"}}}');
  t.like(await run('status'), { code: 2 });
  t.regex((await run('profile list')).err, /profiles\.json: prod\.sever/);
});

test('the help of start is short, and --help-all lists every setting', async (t) => {
  const short = (await run('start --help')).out;
  t.true(short.split('\n').length < 60);
  for (const { flag, importance } of settingDescriptions)
    t.is(short.includes(`\n  ${flag} `), importance === 'high', flag);
  const { out, code } = await run('start --help-all');
  t.is(code, 0);
  for (const { flag } of settingDescriptions) t.true(out.includes(flag), flag);
});

test('host opens every listener that has no host of its own, and is refused once without authentication', (t) => {
  const machine = { cores: 1, memoryBytes: 4 * GIB, terminal: false };
  const flags = { host: '0.0.0.0', 'admin.host': '127.0.0.1' };
  const { settings } = resolveSettings({ machine, flags: { ...flags, 'auth.enabled': true } });
  const hosts = Object.entries(settings).filter(([key]) => key.endsWith('.host'));
  t.deepEqual(
    hosts.filter(([, host]) => host !== '0.0.0.0'),
    [['admin.host', '127.0.0.1']],
  );
  t.throws(() => resolveSettings({ machine, flags }), { message: /^--host: host: 0\.0\.0\.0 can be reached[^\n]*$/ });
});
