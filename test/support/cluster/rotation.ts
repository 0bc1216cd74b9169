/** Helpers for the tests that change credentials between nodes. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import type { Identity } from '../../../runtime/net/certificates.ts';
import { BIN } from '../node.ts';

export const DAY_MS = 86_400_000;

export const cli = async (...args: string[]) => (await promisify(execFile)(process.execPath, [BIN, ...args])).stdout;

export function certificateFiles(t: ExecutionContext) {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-rotation-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const [cert, key, ca] = ['tls.crt', 'tls.key', 'ca.crt'].map((name) => join(folder, name)) as [
    string,
    string,
    string,
  ];
  return {
    settings: { 'cluster.tlsCert': cert, 'cluster.tlsKey': key, 'cluster.tlsCa': ca },
    trust: (...authorities: Identity[]) => writeFileSync(ca, authorities.map(({ cert }) => cert).join('')),
    install(identity: Identity): void {
      writeFileSync(key, identity.key);
      writeFileSync(cert, identity.cert);
    },
  };
}
