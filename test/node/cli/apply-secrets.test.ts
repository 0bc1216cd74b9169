/** The passwords of `apply`: references, placeholders, revocation and grace periods. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import anyTest from 'ava';
import { connect } from '../../../src/client/index.ts';
import { folder, PASSWORD, source } from '../../support/cli/apply.ts';
import { apiClient, basic } from '../../support/http.ts';

const test = anyTest.serial;
const { run, server, node } = source;
const http = apiClient(`http://127.0.0.1:${node.admin.port}`, basic('admin', PASSWORD));

const apply = (user: object, flags = '', environment = {}) =>
  run(`apply -${flags}`, JSON.stringify({ users: [user] }), 'admin', PASSWORD, environment);
const logsIn = (user: string, password: string): Promise<boolean> =>
  connect({ server, user, password }).then(
    (client) => client.close().then(() => true),
    () => false,
  );

test('a password comes from a variable, or from a file beside the configuration', async (t) => {
  const fromVariable = { name: 'ann', passwordEnv: 'ANN' };
  t.like(await apply(fromVariable, '', { ANN: 'pa$$ "word"\n' }), { code: 0, err: '' });
  t.true(await logsIn('ann', 'pa$$ "word"'));
  t.like(await apply(fromVariable, ' --check', { ANN: 'pa$$ "word"' }), { code: 0, out: 'Nothing to change.\n' });
  t.like(await apply(fromVariable, ' --check', { ANN: 'another' }), { code: 8 });
  t.false(await logsIn('ann', 'another'));

  writeFileSync(join(folder, 'users.yaml'), 'users: [{ name: bob, passwordFile: bob.txt }]');
  for (const bytes of ['pässword', '\ufeffpässword\r\n\r\n', Buffer.from('\ufeffpässword\r\n', 'utf16le')]) {
    writeFileSync(join(folder, 'bob.txt'), bytes);
    t.like(await run(`apply ${join(folder, 'users.yaml')}`), { code: 0, err: '' });
    t.true(await logsIn('bob', 'pässword'));
  }
});

test('a reference without a usable secret changes nothing', async (t) => {
  const environment = { EMPTY: '', UNEXPANDED: '$(SECRET)', SET: 'a-password' };
  for (const [fields, reason] of [
    [{ passwordEnv: 'ABSENT' }, /:1: users\[new\]\.passwordEnv: the environment variable ABSENT is not set/],
    [{ passwordEnv: '$SET' }, /without \$ or braces/],
    [{ passwordEnv: null }, /must be the name/],
    [{ passwordEnv: 'EMPTY' }, /must have 1 to/],
    [{ passwordEnv: 'UNEXPANDED' }, /placeholder/],
    [{ passwordEnv: 'SET', password: 'other' }, /cannot be combined/],
    [{ passwordHashEnv: 'SET' }, /a password hash must be/],
    [{ passwordFile: join(folder, 'absent') }, /cannot read .*ENOENT/],
  ] as const) {
    const { code, err } = await apply({ name: 'new', ...fields }, '', environment);
    t.is(code, 2);
    t.regex(err, reason);
    t.notRegex(err, /a-password/);
  }
  t.notRegex((await run('export')).out, /name: new/);
});

test('the broker resolves no reference', async (t) => {
  for (const fields of [{ passwordEnv: 'PATH' }, { passwordFile: join(folder, 'bob.txt') }]) {
    const document = { users: [{ name: 'new', ...fields }] };
    await t.throwsAsync(http('POST /configuration', { document }), { message: /send the secret itself/ });
  }
});

test('a placeholder is refused, and a password with the same characters is not', async (t) => {
  const braced = (name: string): string => `\${${name}}`;
  const shells = [braced('PW'), `a-${braced('PW:-x')}`, '$PW', '$db_password', '$(cat pw)', '%PW%', '$env:PW'];
  const templates = ['{{ vault_pw }}', braced('{ secrets.PW }'), '<your password>', '__PW__', 'ENC[AES256_GCM,data:x]'];
  for (const password of [...shells, ...templates])
    t.regex((await apply({ name: 'new', password })).err, /looks like a placeholder/, password);
  for (const password of ['$ecret123', '100%sure%', 'a<b>c', '{x}$y', 'change-me'])
    t.like(await apply({ name: 'new', password }, ' --dry-run'), { code: 0 }, password);
});

test('a replaced password is not restored, however it was replaced', async (t) => {
  const setTo = (password: string) => apply({ name: 'shop', password });
  await run('apply -', 'apps: [{ name: shop }]');
  await setTo('leaked');
  const { passwordHash } = (await http('GET /configuration?passwords=true')).users.at(-1);
  const { password: rotated } = JSON.parse((await run('app alter shop --new-secrets --json')).out);
  for (const refused of [await setTo('leaked'), await apply({ name: 'shop', passwordHash })]) {
    t.is(refused.code, 2);
    t.regex(refused.err, /is an earlier password of shop/);
  }
  t.is((await setTo(rotated)).out, 'Nothing to change.\n');
  await setTo('by-file');
  await using client = await connect({ server, user: 'admin', password: PASSWORD });
  await client.access().alterUser('shop', { passwordHash: '!' });
  for (const password of [rotated, 'by-file']) t.is((await setTo(password)).code, 2);
  for (let round = 0; round < 12; round++) await http('PATCH /users/shop', { password: `round-${round}` });
  for (const password of ['leaked', 'round-1']) t.is((await setTo(password)).code, 2);
  t.false(await logsIn('shop', 'leaked'));

  await http('PATCH /users/shop', { password: 'leaked' });
  t.is((await setTo('leaked')).out, 'Nothing to change.\n');
});

test('with --grace, the old password works until the rotation ends', async (t) => {
  const setTo = (password: string, flags = ' --grace 1h') => apply({ name: 'carl', password }, flags);
  t.is((await setTo('first')).code, 0);
  t.regex((await setTo('second')).out, /new password\n +the old password stays valid for 1h/);
  t.is((await setTo('second')).out, 'Nothing to change.\n');
  t.deepEqual([await logsIn('carl', 'first'), await logsIn('carl', 'second')], [true, true]);
  t.regex((await setTo('third')).err, /two valid passwords/);
  t.regex((await setTo('first', '')).err, /earlier password/);
  t.is((await setTo('third', '')).code, 0);
  t.deepEqual([await logsIn('carl', 'first'), await logsIn('carl', 'second')], [false, false]);
});
