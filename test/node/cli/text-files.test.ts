/** Each reader of a text file decodes it correctly, or refuses it with its line. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pathToFileURL } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { issue } from '../../../runtime/net/certificates.ts';
import { tlsOptions } from '../../../runtime/net/tls.ts';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { jsonErrorLine } from '../../../src/base/json-file.ts';
import { decodeText } from '../../../src/base/text-file.ts';
import { readSecret } from '../../../src/cli/credentials.ts';
import { cli } from '../../../src/cli/index.ts';
import { JwtKeys } from '../../../src/node/security/jwt-keys.ts';
import { load } from '../../../src/plugins/worker/module-hooks.ts';
import { loadSettings } from '../../../src/settings/config.ts';
import { Keyring, keyringOf } from '../../../src/settings/keyring.ts';
import { temporaryFolder } from '../../support/backup/support.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { site } from '../../support/mirror/support.ts';
import { seedOf } from '../../support/seeds.ts';

const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1');
const utf16 = (text: string): Buffer[] => [Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()];
const encodings = (text: string): Buffer[] => [
  Buffer.from(text),
  Buffer.from(`\ufeff${text}`),
  ...utf16(`\ufeff${text}`),
];

function saved(t: ExecutionContext, bytes: Buffer | string, name = 'file'): string {
  const path = join(temporaryFolder(t), name);
  writeFileSync(path, bytes);
  return path;
}

test('secrets, keys and certificates are read from UTF-8 and UTF-16', async (t) => {
  for (const bytes of encodings('Küche🟿\r\n \r\n')) t.is(readSecret(saved(t, bytes)), 'Küche🟿');
  t.is(readSecret(saved(t, 'a\ufffd')), 'a\ufffd');
  const { cert, key } = issue('node');
  for (const bytes of encodings(cert.replaceAll('\n', '\r\n'))) {
    const file = saved(t, bytes);
    t.true(tlsOptions({ cert: file, key: saved(t, key), ca: file }).cert.endsWith(cert));
    t.is((await new JwtKeys(file, console).candidates({})).length, 1);
  }
  t.throws(() => new JwtKeys(saved(t, '{\n"keys": }'), console), { message: /line 2 is not valid JSON/ });
});

test('an encryption key in UTF-16 is read, and the key that 0.2.0 made of it stays in use', (t) => {
  const key = 'k'.repeat(32);
  const idsOf = (bytes: Buffer) => keyringOf({ 'auth.encryptionKeysFile': saved(t, bytes) } as never).keyIds;
  for (const bytes of [...encodings(`${key}\r\n`), ...utf16(`${key}\r\n`)])
    t.deepEqual(idsOf(bytes), new Keyring([key]).keyIds);
  const bytes = Buffer.from(`\ufeff${key}`, 'utf16le');
  t.deepEqual(idsOf(bytes), new Keyring([bytes.toString(), key]).keyIds);
});

test('another encoding is refused, and so is UTF-16 without a byte order mark', async (t) => {
  const [utf32, truncated] = [Buffer.from('fffe000061000000', 'hex'), Buffer.from('fffe610062', 'hex')];
  for (const bytes of [...utf16('a: b'), utf32, truncated])
    t.throws(() => decodeText(bytes), { message: 'line 1 is not valid UTF-8; save the file as UTF-8' });
  const file = saved(t, latin1('a\r\n# ü'));
  await t.throwsAsync(loadSettings({}, {}, file), { message: /file: .*line 2 is not valid UTF-8/ });
  t.throws(() => tlsOptions({ cert: file, key: file, ca: '' }), { message: /line 2 of .*file is not valid UTF-8/ });
  for (const name of ['plugin.ts', 'plugin.js']) {
    const { href } = pathToFileURL(saved(t, latin1("\n'ü';"), name));
    t.throws(() => load(href, {} as never, () => ({ format: 'module' })), { message: /^line 2 of .*UTF-8/ });
  }
});

test('commands and the admin API name the line of another encoding, and of invalid JSON', async (t) => {
  const node = await site();
  t.teardown(node.stop);
  const [foreign, broken] = ['{\n"a": "ü"}', '{\n"a": secret\n}'];
  for (const [words, text, expected] of [
    ['apply FILE', 'users:\n  - { name: a, password: "secret ü" }', /line 2 is not valid UTF-8/],
    ['import mosquitto FILE --dry-run', '#\nacl_file ü', /line 2 is not valid UTF-8/],
    ['import rabbitmq FILE --dry-run', foreign, /line 2 is not valid UTF-8/],
    ['import rabbitmq FILE --dry-run', broken, /line 2 is not valid JSON/],
    ['plugin add a.ts --options @FILE', foreign, /line 2 is not valid UTF-8/],
    ['plugin add a.ts --options @FILE', broken, /line 2 is not valid JSON/],
    ['connector test a --file FILE', foreign, /line 2 is not valid UTF-8/],
    ['topic list --user a --password-file FILE', 'secret ü', /line 1 is not valid UTF-8/],
    ['user add a --password-stdin', 'secret ü', /line 1 .*is not valid UTF-8/],
  ] as const) {
    const environment = { CALLBOARD_SERVER: node.server };
    const console = { ...testConsole('', environment), input: Readable.from([latin1(text)]) };
    const args = words.split(' ').map((word) => word.replace('FILE', () => saved(t, latin1(text))));
    t.is(await cli(args, testDependencies(), console), 2, words);
    t.regex(console.err(), expected);
    t.notRegex(console.err(), /secret/);
  }
  const post = async (path: string, body: Buffer | string) =>
    (await fetch(node.url + path, { method: 'POST', body })).text();
  const subject = '/registry/subjects/a/versions';
  for (const path of ['/api/v1/topics', subject]) {
    t.regex(await post(path, latin1(foreign)), /line 2 is not valid UTF-8/);
    t.regex(await post(path, broken), /not valid JSON in line 2/);
  }
  t.regex(await post(subject, JSON.stringify({ schemaType: 'JSON', schema: broken })), /line 2 is not valid JSON/);
  t.regex(await post(subject, JSON.stringify({ schema: `// a\n/*\n*/${broken}` })), /line 4 is not valid JSON/);
  for (const bytes of encodings(JSON.stringify({ schema: '"int"' })))
    t.is(await post(subject, bytes), '{"version":1,"id":1}');
});

test('a JSON error has a line exactly if JSON.parse fails, and never one before the damage', (t) => {
  const random = new SeededRandom(seedOf(1));
  const valid = JSON.stringify({ a: [1, -2.5e30, {}, [], 'x"\u0001'], b: { c: null, '': true } }, null, 1);
  t.is(jsonErrorLine('['.repeat(100_000)), 1);
  const pieces = ['', ...'{}[]:,"\\ \n\t0-.eva\u00a0'];
  for (let run = 0; run < 5_000; run++) {
    const before = valid.slice(0, random.below(valid.length + 1));
    const text = before + pieces[random.below(pieces.length)] + valid.slice(before.length + random.below(4) ** 3);
    const line = jsonErrorLine(text);
    if (line === undefined) t.notThrows(() => JSON.parse(text));
    else t.true(t.throws(() => JSON.parse(text)) && line >= before.trimEnd().split('\n').length, text);
  }
});
