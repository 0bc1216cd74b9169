/** The peer transports load renewed certificates, and keep the previous ones while the files are incomplete. */
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { issue } from '../../../../runtime/net/certificates.ts';
import { expiriesOf, tlsOptions } from '../../../../runtime/net/tls.ts';
import type { TlsFiles } from '../../../../runtime/ports.ts';
import { createNatsTransport } from '../../../../runtime/remote/nats-transports.ts';
import { freePorts } from '../../../../src/testing/free-ports.ts';
import { startNatsServers } from '../../../support/nats-servers.ts';
import { needs } from '../../../support/optional.ts';
import { until } from '../../../support/until.ts';

const DAY_MS = 86_400_000;

function pemFrom(authority = issue('authority')): TlsFiles {
  const { cert, key } = issue('node', authority);
  return { cert, key, ca: authority.cert };
}

function save(t: ExecutionContext, pem: TlsFiles): TlsFiles {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-renewal-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const files = { cert: join(folder, 'cert'), key: join(folder, 'key'), ca: join(folder, 'ca') };
  write(files, pem);
  return files;
}

function write(files: TlsFiles, pem: TlsFiles): void {
  for (const part of ['cert', 'key', 'ca'] as const) writeFileSync(files[part], pem[part]);
}

async function open(t: ExecutionContext, tls: TlsFiles, servers: string[], tlsFiles = save(t, tls)) {
  const port = await freePorts();
  const name = `127.0.0.1:${port}`;
  const options = { host: '127.0.0.1', port, name, credential: 'secret', namespace: 'test', failureTimeoutMs: 5_000 };
  const node = { name, tlsFiles, frames: 0, warnings: [] as string[] };
  const transport = createNatsTransport({ ...options, servers, tls, tlsFiles }, 0, (_, text) =>
    node.warnings.push(text),
  );
  transport.open({ frame: () => void node.frames++, unreachable: () => {} });
  t.teardown(() => transport.close());
  return Object.assign(node, { transport });
}

type Node = Awaited<ReturnType<typeof open>>;

function exchange(one: Node, other: Node): Promise<unknown> {
  one.frames = other.frames = 0;
  return until(() => {
    one.transport.send({ name: other.name, shard: 0, channel: 'data' }, Buffer.from('x'));
    other.transport.send({ name: one.name, shard: 0, channel: 'data' }, Buffer.from('x'));
    return one.frames > 0 && other.frames > 0;
  });
}

test('embedded: both sides keep their certificates while the files do not match, and then renew them', async (t) => {
  const [before, after] = [pemFrom(), pemFrom(issue('other'))];
  const node = await open(t, before, []);
  write(node.tlsFiles, { ...after, key: before.key });
  await until(() => node.warnings.some((text) => text.includes('keeping the previous certificate')));
  await exchange(node, await open(t, before, []));
  write(node.tlsFiles, after);
  await t.notThrowsAsync(exchange(node, await open(t, after, [])));
});

test('embedded: a restarted shard loads the files that have changed since the node started', async (t) => {
  const [before, after] = [pemFrom(), pemFrom(issue('other'))];
  await t.notThrowsAsync(exchange(await open(t, before, [], save(t, after)), await open(t, after, [])));
});

needs('nats')('nats-server: the next connection uses the renewed certificate and authority', async (t) => {
  const after = pemFrom(issue('other'));
  const { cert, key, ca } = save(t, after);
  const nats = await startNatsServers(1, ['--tlsverify', '--tlscert', cert, '--tlskey', key, '--tlscacert', ca]);
  t.teardown(nats.stop);
  const node = await open(t, pemFrom(), nats.urls);
  await until(() => node.warnings.includes('cluster connection failed'));
  write(node.tlsFiles, after);
  await t.notThrowsAsync(exchange(node, await open(t, after, nats.urls)));
});

test('empty, cut and mismatched files are refused', (t) => {
  const pem = pemFrom();
  const otherType = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' });
  t.notThrows(() => tlsOptions(save(t, pem)));
  for (const change of [
    { cert: '' },
    { key: '' },
    { ca: '' },
    { key: String(otherType) },
    { cert: pem.cert + pem.ca.slice(0, 200) },
    { ca: pem.ca + pem.ca.slice(0, 200) },
  ])
    t.throws(() => tlsOptions(save(t, { ...pem, ...change })), undefined, JSON.stringify(change));
});

test('of several authorities, the expiry is that of the one that signed the certificate', (t) => {
  const [expired, signer, next] = [-0.5, 20, 300].map((days) => issue(`${days}`, undefined, days * DAY_MS));
  const { cert, key } = issue('node', signer, 10 * DAY_MS);
  const ca = [expired, signer, next].map((authority) => authority?.cert).join('');
  const daysOf = (pem: TlsFiles) => expiriesOf(pem).map((at) => at && Math.round((at - Date.now()) / DAY_MS));
  t.deepEqual(daysOf({ cert, key, ca }), [10, 20]);
  t.deepEqual(daysOf({ cert: '', key: '', ca }), [0, 300]);
});
