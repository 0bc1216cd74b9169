/** Installs Restate from npm into the tools folder, and runs it with a counter service. Its ports are on loopback. */
import { spawnSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { networkInterfaces, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { once, run } from '../kafka/tools.ts';
import { type Command, ServerProcess } from '../server-process.ts';
import { PARTITIONS } from './feed.ts';

const [SERVER_VERSION, SDK_VERSION] = ['1.8.1', '1.18.4'];
/** Only the binary. The package that chooses among the platforms also reports each installation. */
const SERVER_PACKAGE = `@restatedev/restate-server-${process.platform}-${process.arch}`;
const HOST = '127.0.0.1';

/** A server with a durable counter for each key. */
export interface Counters {
  readonly name: string;
  /** The server and the process of its handler, or their ancestors. */
  readonly pids: readonly number[];
  /** Resolves with the key's new count. */
  add(key: string): Promise<number>;
}

/** Returns the folder that has its `node_modules`. */
function install(tools: string): string {
  const name = `restate-${SERVER_VERSION}-${SDK_VERSION}`;
  const packages = [`${SERVER_PACKAGE}@${SERVER_VERSION}`, `@restatedev/restate-sdk@${SDK_VERSION}`];
  mkdirSync(tools, { recursive: true });
  once(tools, name, console.error, (target) =>
    run('npm', ['install', '--prefix', target, '--ignore-scripts', '--no-audit', '--no-fund', ...packages]),
  );
  return join(tools, name);
}

export const hasOnlyLoopback = (): boolean =>
  Object.values(networkInterfaces()).every((addresses) => addresses?.every(({ internal }) => internal));

/**
 * Installs Restate, and runs this script again in a network namespace that has only loopback. Although its listeners
 * are bound to loopback, Restate also opens a UDP socket on all interfaces.
 */
export function runIsolated(tools: string, args: readonly string[]): void {
  install(resolve(tools));
  const command = ['sh', '-c', 'ip link set lo up && exec "$@"', 'sh', ...process.argv.slice(0, 2), ...args];
  const { status, error } = spawnSync('unshare', ['--map-root-user', '--net', ...command], { stdio: 'inherit' });
  if (status !== 0)
    throw new Error(`the run in a network namespace failed: ${error?.message ?? `exit code ${status}`}`);
}

class Program extends ServerProcess<'restate'> {
  async start(command: Omit<Command, 'cwd' | 'pollMs'>): Promise<void> {
    await this.run({ ...command, cwd: this.folder, pollMs: 200 });
  }
}

/** `fetch` would take several times the CPU time, on the cores that the server needs. */
function post(agent: Agent, port: number, path: string, body?: object): Promise<string> {
  const headers = body && { 'content-type': 'application/json' };
  return new Promise((resolve, reject) => {
    const sent = request({ agent, host: HOST, port, path, method: 'POST', headers }, (response) => {
      const { statusCode = 0 } = response;
      const refuse = (reason: string) => reject(new Error(`Restate answered ${path} with ${statusCode}: ${reason}`));
      text(response).then(statusCode < 300 ? resolve : refuse, reject);
    });
    sent.on('error', reject).end(body && JSON.stringify(body));
  });
}

const succeeds = (call: Promise<unknown>): Promise<boolean> => call.then(Boolean, () => false);

export async function startRestate(tools: string, stack: AsyncDisposableStack): Promise<Counters> {
  const folder = install(resolve(tools));
  const first = await freePorts(4);
  const [fabric, admin, ingress, service] = [first, first + 1, first + 2, first + 3];
  const program = () => stack.adopt(new Program('restate', tmpdir()), (one) => one.dispose());
  const [server, handler] = [program(), program()];
  const agent = stack.adopt(new Agent({ keepAlive: true }), (one) => one.destroy());
  const env = {
    ...process.env,
    DO_NOT_TRACK: 'true',
    RESTATE_DISABLE_TELEMETRY: 'true',
    RESTATE_LOGGING: 'ERROR',
    RESTATE_ADVERTISED_HOST: HOST,
    RESTATE_ADMIN__BIND_ADDRESS: `${HOST}:${admin}`,
    RESTATE_INGRESS__BIND_ADDRESS: `${HOST}:${ingress}`,
  };
  await server.start({
    program: join(folder, 'node_modules', SERVER_PACKAGE, 'bin', 'restate-server'),
    args: ['--listen-mode=tcp', `--bind-ip=${HOST}`, `--bind-port=${fabric}`, `--default-num-partitions=${PARTITIONS}`],
    env,
    answers: async () => (await fetch(`http://${HOST}:${admin}/health`).catch(() => null))?.ok === true,
  });
  const add = async (key: string): Promise<number> => Number(await post(agent, ingress, `/counter/${key}/add`));
  const deploy = () => post(agent, admin, '/deployments', { uri: `http://${HOST}:${service}` });
  await handler.start({
    program: process.execPath,
    args: [join(import.meta.dirname, 'programs', 'restate-counter.mjs'), folder, String(service)],
    env,
    answers: () => succeeds(deploy().then(() => add('first'))),
  });
  return { name: `Restate ${SERVER_VERSION}`, pids: [server.pid, handler.pid], add };
}
