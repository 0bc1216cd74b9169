/** A machine of its own: a network namespace on a shared bridge, with an ext4 disk on a loop device. */
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, openSync, readdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { BIN } from '../../support/node.ts';

const NAMES = ['a', 'b', 'c', 'd', 'e', 'f'];
const OPEN_LISTENERS = ['native', 'kafka', 'mqtt', 'amqp', 'admin'].flatMap((name) => [`--${name}-host`, '0.0.0.0']);
/** No interface has this address, so packets to it vanish without an error, as on a broken link. */
const NOWHERE = '02:00:00:00:00:ff';

export const run = (line: string, ...paths: string[]): void => {
  const [program = '', ...words] = line.split(' ');
  execFileSync(program, [...words, ...paths]);
};

/**
 * Runs this script again as process 1 of new namespaces, with which all its processes, links and mounts end. It finds
 * its folder in HOSTS_FOLDER. Returns its exit code. The logs of a failed run are always kept.
 */
export function runInNamespaces(args: readonly string[], { keepLogs = false } = {}): number {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-hosts-'));
  const flags = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
  process.on('SIGINT', () => {});
  const { status, error } = spawnSync('unshare', [...flags, ...process.argv.slice(0, 2), ...args], {
    stdio: 'inherit',
    env: { ...process.env, HOSTS_FOLDER: folder },
  });
  for (const name of readdirSync(folder)) if (!name.endsWith('.log')) rmSync(join(folder, name), { recursive: true });
  if (status === 0 && !keepLogs) rmSync(folder, { recursive: true });
  else console.log(error?.message ?? `The logs are in ${folder}.`);
  return status ?? 1;
}

/** Changes this process's network and mounts, so it must run in namespaces of its own. */
export function createHosts(count: number, folder: string): Host[] {
  run('mount -t tmpfs none /run');
  for (const line of ['link set lo up', 'link add br0 up type bridge', 'addr add 10.0.0.254/24 dev br0'])
    run(`ip ${line}`);
  const hosts = NAMES.slice(0, count).map((name, index) => new Host(name, index + 1, folder));
  writeFileSync('/run/hosts', ['127.0.0.1 localhost', ...hosts.map(({ ip, name }) => `${ip} ${name}`), ''].join('\n'));
  run('mount --bind /run/hosts /etc/hosts');
  return hosts;
}

export class Host {
  readonly name: string;
  /** The id of its node. */
  readonly number: number;
  readonly ip: string;
  /** Where the disk is mounted. */
  readonly disk: string;
  readonly data: string;
  readonly logPath: string;
  /** The launcher and the flags of the next start. */
  bin = BIN;
  flags: string[] = [];
  /** Default: as many as the node chooses for the machine. */
  shards: string | undefined;
  /** Set if the node ends without being told to. */
  hasExited = false;
  #node: ChildProcess | null = null;
  #isFrozen = false;

  constructor(name: string, number: number, folder: string) {
    this.name = name;
    this.number = number;
    this.ip = `10.0.0.${number}`;
    this.disk = join(folder, name);
    this.data = join(this.disk, 'data');
    this.logPath = `${this.disk}.log`;
    run(`ip netns add ${name}`);
    run(`ip link add to-${name} up master br0 type veth peer name eth0 netns ${name}`);
    for (const line of ['link set lo up', `addr add ${this.ip}/24 dev eth0`, 'link set eth0 up'])
      run(`ip -n ${name} ${line}`);
    mkdirSync(this.disk);
    run('mkfs.ext4 -q -m 0', `${this.disk}.img`, '4G');
    run('mount -o loop', `${this.disk}.img`, this.disk);
  }

  spawn(...command: string[]): ChildProcess {
    const log = openSync(this.logPath, 'a');
    const env = { ...process.env, CALLBOARD_CLUSTER_TOKEN: 'a-long-random-secret' };
    return spawn('ip', ['netns', 'exec', this.name, ...command], { stdio: ['ignore', log, log], env });
  }

  /** Runs the command of docs/guides/cluster.md, unless the node is running. */
  start(hosts: readonly Host[]): void {
    if (this.#node !== null) return;
    const node = this.spawn(
      ...[process.execPath, this.bin, 'start', '--data', this.data, '--cluster-host', '0.0.0.0', '--insecure'],
      ...['--cluster-join', hosts.map(({ name }) => name).join(), '--cluster-advertised', this.name],
      ...OPEN_LISTENERS,
      ...(this.shards === undefined ? [] : ['--shards', this.shards]),
      ...this.flags,
    );
    this.#node = node.on('exit', () => {
      this.hasExited ||= this.#node === node;
    });
  }

  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const node = this.#node;
    this.#node = null;
    if (node?.kill(signal)) await once(node, 'exit');
  }

  pause(): void {
    this.#node?.kill('SIGSTOP');
  }

  cutFrom(peer: Host): void {
    run(`ip -n ${this.name} neigh replace ${peer.ip} lladdr ${NOWHERE} dev eth0 nud permanent`);
    run(`ip -n ${peer.name} neigh replace ${this.ip} lladdr ${NOWHERE} dev eth0 nud permanent`);
  }

  freezeDisk(): void {
    this.#isFrozen = true;
    run('fsfreeze --freeze', this.disk);
  }

  fillDisk(): void {
    const { bavail, bsize } = statfsSync(this.disk);
    try {
      execFileSync('fallocate', ['-l', String(bavail * bsize), join(this.disk, 'filler')], { stdio: 'pipe' });
    } catch (error) {
      // The node may have taken some of the space meanwhile, and the filler then has the rest.
      if (!/No space left/.test(String(error))) throw error;
    }
  }

  /** Ends a pause and all faults of the disk and the network. */
  repair(): void {
    this.#node?.kill('SIGCONT');
    if (this.#isFrozen) run('fsfreeze --unfreeze', this.disk);
    this.#isFrozen = false;
    run('rm -f', join(this.disk, 'filler'));
    run(`ip -n ${this.name} neigh flush dev eth0 nud permanent`);
  }

  async admin(path: string) {
    const response = await fetch(`http://${this.ip}:7680${path}`, { signal: AbortSignal.timeout(5_000) });
    return response.json();
  }
}
