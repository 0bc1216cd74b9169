/** Encryption of signing keys and the nodes' login secret, and the start of the security service. */
import { createHmac } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import fc from 'fast-check';
import type { System } from '../../../runtime/threads/system.ts';
import { connect } from '../../../src/client/index.ts';
import { fault } from '../../../src/model/faults.ts';
import type { DocumentWrite, MetadataDocument } from '../../../src/model/metadata/documents.ts';
import { NodeSecurity } from '../../../src/node/security/node-security.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { Keyring } from '../../../src/settings/keyring.ts';
import { apiClient, basic } from '../../support/http.ts';
import { seedOf } from '../../support/seeds.ts';
import { type NodeOptions, startNode } from '../../support/start.ts';

const [OLD, NEW] = ['a'.repeat(32), 'b'.repeat(32)];
const SIGNING_KEY = 'the-signing-key-of-app';
const AUTH = { 'auth.enabled': true, 'admin.password': 'admin-password' };

function temporaryFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-secrets-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  return folder;
}

test('a sealed secret opens only with its key, unaltered and in its own document', (t) => {
  const keyring = new Keyring([OLD]);
  const property = fc.property(fc.string({ unit: 'grapheme' }), fc.nat(), (secret, position) => {
    const sealed = keyring.seal(secret, 'user/a') as { keyId: string; encrypted: string };
    t.is(new Keyring([NEW, OLD]).open(sealed, 'user/a'), secret);
    t.throws(() => new Keyring([NEW]).open(sealed, 'user/a'), { message: /encrypted with the key \w{8}, but/ });
    t.throws(() => keyring.open(sealed, 'user/b'), { message: /altered/ });
    const bytes = Buffer.from(sealed.encrypted, 'base64');
    bytes.writeUInt8(bytes.readUInt8(position % bytes.length) ^ 1, position % bytes.length);
    t.throws(() => keyring.open({ ...sealed, encrypted: bytes.toString('base64') }, 'user/a'), { message: /altered/ });
  });
  fc.assert(property, { seed: seedOf(1), numRuns: 30 });
});

test('the stored form of a secret stays readable', (t) => {
  const stored = {
    keyId: 'd8d94774',
    encrypted: 'nJ9icls/V26H+Ya/jZeMq7nGCPdS2DSHy4WcQko5wYsALyExHPGVSENkHyxeOcHqyZ4=',
  };
  t.is(new Keyring([OLD]).open(stored, 'user/app'), SIGNING_KEY);
});

/** The metadata of a standalone node, whose first `timeouts` requests time out. */
function metadata(timeouts = 0) {
  const documents = new Map<string, MetadataDocument>();
  let version = 0;
  async function ask(_to: unknown, request: { namespace: string; writes?: DocumentWrite[]; waitMs?: number }) {
    const { namespace, writes = [], waitMs } = request;
    if (namespace !== 'auth') return { type: 'documents', version: 0, documents: [] };
    if (waitMs) return new Promise(() => {});
    if (timeouts-- > 0)
      return { type: 'refused', fault: fault('TIMED_OUT', 'metadata-cache/0 did not respond in time') };
    version++;
    for (const { key, json } of writes)
      json === null ? documents.delete(key) : documents.set(key, { key, json, version });
    return { type: 'documents', version, documents: [...documents.values()] };
  }
  return { system: { ask } as unknown as System, text: () => JSON.stringify([...documents.values()]) };
}

async function startSecurity(t: ExecutionContext, system: System, keys: string[]): Promise<NodeSecurity> {
  const flags = { ...AUTH, 'auth.encryptionKeys': keys };
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const security = new NodeSecurity(resolveSettings({ flags, machine: thisMachine() }).settings, system, logger);
  t.teardown(() => security.close());
  await security.start();
  return security;
}

test('plain secrets are encrypted, rotated and decrypted again, and logins keep working', async (t) => {
  const { system, text } = metadata();
  const plain = await startSecurity(t, system, []);
  await plain.execute({ call: 'alterUser', name: 'app', create: true, signingKey: SIGNING_KEY });
  const content = Buffer.from('request');
  const signature = createHmac('sha1', SIGNING_KEY).update(content).digest('base64');
  const login = (security: NodeSecurity) =>
    security.authenticate({ type: 'signature', user: 'app', content, signature }, { address: '::1', encrypted: false });
  const principal = await login(plain);
  t.true(principal.ok);
  for (const keys of [['none', OLD], [OLD], [NEW, OLD], [NEW]]) {
    t.deepEqual(await login(await startSecurity(t, system, keys)), principal);
    t.is(text().includes(SIGNING_KEY), keys[0] === 'none');
  }
  await t.throwsAsync(startSecurity(t, system, [OLD]), { message: /has only \w{8}; add that key/ });
  await t.throwsAsync(startSecurity(t, system, []), { message: /has no key/ });
  t.like(await login(plain), { fault: { code: 'UNAVAILABLE' } });
  await startSecurity(t, system, ['none', NEW]);
  t.deepEqual(await login(plain), principal);
});

test('a standalone node keeps trying while its metadata times out', async (t) => {
  const { system, text } = metadata(3);
  await startSecurity(t, system, []);
  t.regex(text(), /user\/admin/);
});

test('with a key file, no file of a real node holds a signing key, and the node needs that file', async (t) => {
  const [data, keyFile] = [temporaryFolder(t), join(temporaryFolder(t), 'keys')];
  const start = (more: NodeOptions) => startNode({ engine: 'memory', data, ...AUTH, ...more });
  const withFile = (text: string) => {
    writeFileSync(keyFile, text);
    return start({ 'auth.encryptionKeysFile': keyFile });
  };
  await t.throwsAsync(withFile('short\n'), { message: /encryptionKeysFile: .* at least 32 characters/ });
  const node = await withFile(`\uFEFF${OLD}\r\n\r\n`);
  const client = await connect({ server: `127.0.0.1:${node.native.port}`, user: 'admin', password: 'admin-password' });
  await client.access().addUser('app', { signingKey: SIGNING_KEY });
  await client.close();
  await node.stop();
  const files = readdirSync(data, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const stored = Buffer.concat(files.map(({ parentPath, name }) => readFileSync(join(parentPath, name))));
  t.deepEqual([stored.includes('user/app'), stored.includes(SIGNING_KEY)], [true, false]);

  await t.throwsAsync(start({}), { message: /auth.encryptionKeys/ });
  const rotated = await withFile(`${NEW}\n${OLD}\n`);
  const api = apiClient(`http://127.0.0.1:${rotated.admin.port}`, basic('admin', 'admin-password'));
  t.like(await api('GET /users?search=app').finally(rotated.stop), { items: [{ hasSigningKey: true }] });
});
