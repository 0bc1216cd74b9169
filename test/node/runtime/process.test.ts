/** A node under what its surroundings do to a process: hangups, watch mode, heap flags and read-only mounts. */
import { spawn, spawnSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { issue } from '../../../runtime/net/certificates.ts';
import { folderFor } from '../../support/connectors/peers.ts';
import { LONG, sized } from '../../support/long.ts';
import { BIN } from '../../support/node.ts';
import { missing, needs, unless } from '../../support/optional.ts';
import { takeSlots } from '../../support/slots.ts';
import { until } from '../../support/until.ts';

const sourceUrl = (path: string): string => new URL(`../../../src/${path}`, import.meta.url).href;
const startIn = (folder: string): string[] => [
  ...[process.execPath, BIN, 'start', '--shards=1', `--data=${join(folder, 'data')}`],
  ...['native', 'kafka', 'admin'].map((name) => `--${name}-port=0`),
];

/** Runs a command in a process group of its own. */
async function launch(t: ExecutionContext, [program = '', ...args]: string[], env = {}) {
  t.teardown(await takeSlots(1));
  const child = spawn(program, args, { detached: true, env: { ...process.env, ...env } });
  const signal = (name: NodeJS.Signals): void => void process.kill(-(child.pid as number), name);
  t.teardown(() => void (child.exitCode ?? child.signalCode ?? signal('SIGKILL')));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text));
  const prints = async (pattern: RegExp): Promise<void> => {
    await until(
      String(pattern),
      () => pattern.test(output) || output.includes('Failed running') || child.stderr.closed,
    );
    t.regex(output, pattern);
  };
  return { signal, prints };
}

needs('posix').serial('a service warns of a heap flag, and survives hangups', async (t) => {
  const node = await launch(t, startIn(folderFor(t)), { NODE_OPTIONS: '--max_old_space_size=256' });
  await node.prints(/Try in another terminal/);
  await node.prints(/--max_old_space_size=256.*overrides the shards' heap limits/);
  for (const ignored of [/ignored SIGHUP/, /ignored SIGHUP.*ignored SIGHUP/s]) {
    node.signal('SIGHUP');
    await node.prints(ignored);
  }
  node.signal('SIGTERM');
  await node.prints(/Stopped\.\n$/);
});

needs('linux').serial('a node stops in order when its terminal is closed', async (t) => {
  const folder = folderFor(t);
  const [log, status] = [join(folder, 'log'), join(folder, 'status')];
  // As a login shell does, this one passes the hangup on.
  const shell = `'${startIn(folder).join("' '")}' 2>'${log}' & trap 'kill -HUP $!' HUP; wait $!; wait $!; echo $? >'${status}'`;
  const terminal = await launch(t, ['script', '-qc', shell, '/dev/null'], { SHELL: '/bin/sh' });
  await terminal.prints(/Try in another terminal/);
  terminal.signal('SIGKILL');
  await until('the exit', () => existsSync(status) && readFileSync(status).length > 0);
  t.regex(readFileSync(log, 'utf8'), /Stopped\.\n$/);
  t.is(readFileSync(status, 'utf8'), '0\n');
});

needs('posix', 'quic').serial('forked processes and threads work under node --watch', async (t) => {
  const folder = folderFor(t);
  const saved = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text);
    return join(folder, name);
  };
  const { cert, key } = issue('node');
  const probe = createSocket('udp4').bind(0, '127.0.0.1');
  await once(probe, 'listening');
  const quicPort = probe.address().port;
  probe.close();
  const settings = {
    ...{ engine: 'memory', shards: sized(1, 2), plugins: saved('plugin.mjs', "export default { name: 'idle' };") },
    ...{ 'tls.cert': saved('cert', cert), 'tls.key': saved('key', key), 'tls.except': 'admin' },
    ...{ 'mqtt.port': 0, 'mqtt.quicPort': quicPort },
  };
  const program = `
    import { startNode } from '${sourceUrl('node.ts')}';
    import { startCluster } from '${sourceUrl('testing/cluster.ts')}';
    const node = await startNode(${JSON.stringify(settings)});
    const url = 'http://127.0.0.1:' + node.admin.port + '/registry/subjects/a/versions';
    const { status } = await fetch(url, { method: 'POST', body: JSON.stringify({ schema: '"string"' }) });
    await node.stop();
    if (${LONG}) await (await startCluster({ nodes: 1 })).stop();
    console.log('status', status);`;
  const watcher = await launch(t, [process.execPath, '--watch', saved('app.mjs', program)]);
  await watcher.prints(/status \d+/);
  await watcher.prints(/status 200/);
});

const canMount = (): boolean => spawnSync('unshare', ['-rm', 'true']).status === 0;

unless(missing('linux') ?? (canMount() ? null : 'needs mount namespaces')).serial(
  'a store in a read-only folder says so, also if its own folder is yet to be made',
  async (t) => {
    const mount = folderFor(t);
    const readOnly = ['unshare', '-rm', 'sh', '-c', 'mount -t tmpfs -o ro none "$0" && exec "$@"', mount];
    const node = await launch(t, [...readOnly, ...startIn(folderFor(t)), `--remote-url=file://${mount}/a/b`]);
    await node.prints(/read-only file system.*ReadWritePaths=/);
  },
);
