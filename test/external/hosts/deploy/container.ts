/** Stands in for a container engine: a process on a test host, with its own root folder, user, environment and names. */
import { type ChildProcess, execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { promisify } from 'node:util';
import { DEPLOY } from '../../../../bin/tools/manifest.ts';
import type { Host } from '../host.ts';

export const execute = promisify(execFile);
const dockerfile = readFileSync(join(DEPLOY, 'Dockerfile'), 'utf8');
const commandOf = (instruction: string): string[] =>
  JSON.parse(dockerfile.match(new RegExp(`^${instruction} .*?(\\[.*\\])$`, 'm'))?.[1] as string);

export const IMAGE = {
  environment: Object.fromEntries([...dockerfile.matchAll(/^ENV (\w+)=(.*)$/gm)].map((match) => match.slice(1))),
  user: dockerfile.match(/^USER (.*)$/m)?.[1] as string,
  command: [...commandOf('ENTRYPOINT'), ...commandOf('CMD')],
  healthCheck: commandOf('HEALTHCHECK'),
};

/** The /etc/hosts of containers. Outside clients cannot resolve these names. */
const INSIDE_NAMES = '/run/inside-hosts';
export const setInsideNames = (lines: readonly string[]): void =>
  writeFileSync(INSIDE_NAMES, ['127.0.0.1 localhost', ...lines, ''].join('\n'));

export interface ContainerSpec {
  readonly hostname: string;
  readonly user: string;
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  /** Host paths, by their path in the container. */
  readonly mounts: Readonly<Record<string, string>>;
  readonly workingFolder?: string;
}

const ENTER = `set -e
root=$1; hostname "$2"; shift 2
while [ "$1" != -- ]; do
  if [ -d "$2" ]; then mkdir -p "$root$1"; elif [ -e "$2" ]; then mkdir -p "$root\${1%/*}"; touch "$root$1"; fi
  [ ! -e "$2" ] || mount --rbind "$2" "$root$1"
  shift 2
done
shift; exec chroot "$@"`;

export class Container {
  readonly host: Host;
  readonly #spec: ContainerSpec;
  readonly #root: string;
  #process: ChildProcess | null = null;

  constructor(host: Host, spec: ContainerSpec) {
    this.host = host;
    this.#spec = spec;
    this.#root = `/run/root-${crypto.randomUUID()}`;
    mkdirSync(join(this.#root, 'opt'), { recursive: true });
    symlinkSync('/app/bin/callboard.js', join(this.#root, 'opt/callboard'));
  }

  /** A process that ends by itself fails the run. */
  start(): void {
    const child = this.host.spawn(...this.#enter(this.#spec.command));
    this.#process = child.on('exit', (code) => {
      if (this.#process === child) throw new Error(`${this.#spec.hostname} exited with ${code}`);
    });
  }

  /** After SIGTERM, the process must exit with 0 within the grace period. */
  async stop(signal: 'SIGTERM' | 'SIGKILL', graceSeconds = 30): Promise<void> {
    const child = this.#process;
    this.#process = null;
    if (!child?.kill(signal)) return;
    const [code] = await once(child, 'exit', { signal: AbortSignal.timeout(graceSeconds * 1_000) });
    if (signal === 'SIGTERM' && code !== 0) throw new Error(`${this.#spec.hostname} stopped with ${code}`);
  }

  /** Like `docker exec`. Rejects unless the exit code is 0. */
  async exec(...command: string[]): Promise<string> {
    return (await execute('ip', ['netns', 'exec', this.host.name, ...this.#enter(command)])).stdout;
  }

  #enter(command: readonly string[]): string[] {
    const { hostname, user, environment, mounts, workingFolder = '/app' } = this.#spec;
    const system = ['/usr', '/bin', '/lib', '/lib64', '/proc', '/dev', '/sys'].map((path) => [path, path]);
    const image = {
      '/app': process.env.DEPLOY_APP as string,
      '/opt/node': process.execPath,
      '/etc/hosts': INSIDE_NAMES,
    };
    const variables = { PATH: '/opt:/usr/local/bin:/usr/sbin:/usr/bin:/bin', ...environment };
    return [
      ...['unshare', '--uts', 'sh', '-c', ENTER, 'sh', this.#root, hostname],
      ...[...system, ...Object.entries({ ...image, ...mounts })].flat(),
      ...['--', `--userspec=${user}`, this.#root, 'env', '-i', '-C', workingFolder],
      ...Object.entries(variables).map(([name, value]) => `${name}=${value}`),
      ...command,
    ];
  }
}

/** A published port or a load balancer. `target` picks the destination of each connection. */
export function forward(host: string, port: number, target: () => { host: string; port: number } | undefined): void {
  createServer({ noDelay: true }, (client) => {
    const address = target();
    if (address === undefined) client.destroy();
    else pipeline(client, connect({ ...address, noDelay: true }), client, () => client.destroy());
  }).listen(port, host);
}
