/** The reader's machine for one page: an empty project with the package installed, free ports, and a shell. */
import { spawn } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { manifest } from '../engines.ts';
import { findProgram } from '../find-program.ts';
import { BIN, freePort, NEED_A_PROCESS } from '../node.ts';
import { shardsOr } from '../shards.ts';
import { root } from '../source.ts';

/** Native, cluster, Kafka and admin ports of the nodes of `cluster local`. The first are a standalone node's. */
const NODE_PORTS = [0, 1, 2, 3, 4].flatMap((node) => [7625 + 100 * node, 7626 + 100 * node, 9092 + node, 7680 + node]);
const OTHER_PORTS = [1883, 5672, 15_672, 9874, 9876];
/** These do not load ports.cjs, so a wrapper replaces the ports in their arguments. */
const WRAPPED = ['curl', 'kcat', 'mosquitto_pub', 'mosquitto_sub', 'mosquitto_rr', 'openssl', 'psql', 'python3'];
const ENTRIES = {
  '.': './src/client/index.ts',
  './testing': './src/testing/index.ts',
  './plugin': './src/plugins/index.ts',
  './node': './src/node.ts',
};

/** Saves what a terminal would keep for the next block: variables, functions and the working directory. */
const SAVE_STATE = `{ export -p; declare -f; printf 'cd %q\\n' "$PWD"
  for __name in $(compgen -v); do [[ $__known == *" $__name "* || $__name == @(__*|BASH*|PIPESTATUS|FUNCNAME) ]] || declare -p $__name; done; }`;

export const quote = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`;

/** Treats every number in the range of fixed ports as one, because mapping a number that is not a port has no effect. */
async function mapPorts(text: string): Promise<Map<number, number>> {
  const offsets = [0, ...[...text.matchAll(/--port-offset[ =](\d+)/g)].map(([, offset]) => Number(offset))];
  const named = (text.match(/\b\d{4,5}\b/g) ?? []).map(Number).filter((port) => port >= 1024 && port < 32_768);
  const written = new Set([...offsets.flatMap((by) => NODE_PORTS.map((port) => port + by)), ...OTHER_PORTS, ...named]);
  const ports = new Map<number, number>();
  for (const port of written) {
    let free = await freePort();
    while (written.has(free)) free = await freePort();
    ports.set(port, free);
  }
  return ports;
}

function wrapper(program: string, path: string, ports: ReadonlyMap<number, number>): string {
  const cases = [...ports].map(([from, to]) => `${from}) port=${to};;`).join(' ');
  const defaultPort = `[[ " $* " =~ \\ (-p|--port|-L|--url)\\  ]] || set -- -p 1883 "$@"`;
  return `${program.startsWith('mosquitto') ? defaultPort : ''}
map() { port=$1; case $1 in ${cases} esac; }
args=()
for arg; do
  if [[ $last == -p || $last == --port ]]; then map "$arg"; arg=$port; fi
  rest=$arg; arg=
  while [[ $rest =~ (127\\.0\\.0\\.1|localhost):([0-9]+) ]]; do
    map "\${BASH_REMATCH[2]}"
    arg+=\${rest%%"$BASH_REMATCH"*}\${BASH_REMATCH[1]}:$port; rest=\${rest#*"$BASH_REMATCH"}
  done
  last=$arg$rest; args+=("$last")
done
exec ${quote(path)} "\${args[@]}"`;
}

/** A shell and everything that it has started. */
export interface Job {
  /** Standard output and error, with the ports as the page writes them. */
  output(): string;
  /** The shell's exit status, which is 128 or more after a signal. Null while it runs. */
  status(): number | null;
  /** Signals the process group. Returns false if it is empty. */
  signal(name: NodeJS.Signals | 0): boolean;
}

/** An installed package, and the Node that runs it. */
export interface Installation {
  readonly folder: string;
  readonly node: string;
}

export interface ProjectOptions {
  /** Default: links to the sources, because packing them would take a minute. */
  readonly installation?: Installation;
  /** The folder from `bundleClient`, which replaces the sources of the client and of the client's commands. */
  readonly bundle?: string;
}

export class Project {
  readonly #folder = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'callboard-page-')));
  readonly #ports: ReadonlyMap<number, number>;
  #jobs = 0;

  private constructor(ports: ReadonlyMap<number, number>) {
    this.#ports = ports;
  }

  static async create(pageText: string, options: ProjectOptions): Promise<Project> {
    const project = new Project(await mapPorts(pageText));
    project.#install(options);
    return project;
  }

  #install({ installation, bundle }: ProjectOptions): void {
    const at = (path: string): string => join(this.#folder, path);
    this.#write('project/package.json', '{ "private": true }\n');
    this.#write('state', '');
    // One level above the project, where imports find the other clients.
    fs.symlinkSync(join(root, 'node_modules'), at('node_modules'));
    if (installation === undefined) this.#linkSources(bundle);
    else fs.symlinkSync(join(installation.folder, 'node_modules'), at('project/node_modules'));
    const bin = installation === undefined ? BIN : at('project/node_modules/.bin/callboard');
    const script = (name: string, text: string): void => this.#write(`bin/${name}`, `#!/usr/bin/env bash\n${text}\n`);
    const cli = bundle === undefined ? bin : join(bundle, 'cli.mjs');
    const choice = `case $1 in ${NEED_A_PROCESS.join('|')}) entry=${quote(bin)};; *) entry=${quote(cli)};; esac`;
    script('callboard', `${choice}\nexec node "$entry" "$@"`);
    script('npx', 'exec "$@"');
    fs.symlinkSync(installation?.node ?? process.execPath, at('bin/node'));
    for (const program of WRAPPED) {
      const path = findProgram(program);
      if (path !== undefined) script(program, wrapper(program, path, this.#ports));
    }
  }

  #linkSources(bundle?: string): void {
    const exports = { ...ENTRIES, ...(bundle && { '.': './bundle/client.mjs' }) };
    const at = (path: string): string => join(this.#folder, 'project/node_modules', path);
    for (const name of ['callboard', 'callboard-client']) {
      const installed = { name, version: manifest.version, type: 'module', exports };
      this.#write(`project/node_modules/${name}/package.json`, JSON.stringify(installed));
      for (const path of ['src', 'bin']) fs.symlinkSync(join(root, path), at(`${name}/${path}`));
      if (bundle) fs.symlinkSync(bundle, at(`${name}/bundle`));
    }
    for (const path of ['docs/examples', 'deploy'])
      fs.cpSync(join(root, path), at(`callboard/${path}`), { recursive: true });
  }

  #write(path: string, text: string): void {
    fs.mkdirSync(dirname(join(this.#folder, path)), { recursive: true });
    fs.writeFileSync(join(this.#folder, path), text, { mode: path.startsWith('bin/') ? 0o755 : 0o644 });
  }

  /** Saves a file in the project. */
  save(name: string, text: string): string {
    this.#write(join('project', name), text);
    return join(this.#folder, 'project', name);
  }

  /** Starts `bash -e` where the last script that had `keepsState` ended. */
  start(script: string, keepsState: boolean): Job {
    const [state, log] = [quote(join(this.#folder, 'state')), join(this.#folder, `${++this.#jobs}.log`)];
    const save = `__save() { ${SAVE_STATE} > ${state}; }; trap __save EXIT`;
    const prelude = `__known=" $(compgen -v | tr '\\n' ' ') "; . ${state}; ${keepsState ? save : ''}`;
    this.#write(`${this.#jobs}.sh`, `shopt -s extglob\n${prelude}\n${script}`);
    // A file, because a pipe would stay open for as long as a process that the script has left behind.
    const file = fs.openSync(log, 'a');
    const child = spawn('bash', ['-e', join(this.#folder, `${this.#jobs}.sh`)], {
      cwd: join(this.#folder, 'project'),
      env: this.#environment(),
      detached: true,
      stdio: ['ignore', file, file],
    });
    fs.closeSync(file);
    const written = new Map([...this.#ports].map(([from, to]) => [String(to), String(from)]));
    let isEmpty = false;
    return {
      output: () =>
        stripVTControlCharacters(fs.readFileSync(log, 'utf8')).replace(/\b\d{5}\b/g, (to) => written.get(to) ?? to),
      status: () => child.exitCode ?? (child.signalCode === null ? null : 128),
      signal: (name) => {
        try {
          return !isEmpty && process.kill(-(child.pid as number), name);
        } catch {
          // The group's id may now be given to another process.
          isEmpty = true;
          return false;
        }
      },
    };
  }

  #environment(): NodeJS.ProcessEnv {
    const { PATH, NODE_COMPILE_CACHE } = process.env;
    return {
      PATH: [join(this.#folder, 'bin'), join(root, 'node_modules', '.bin'), PATH].join(delimiter),
      HOME: this.#folder,
      TMPDIR: this.#folder,
      NODE_COMPILE_CACHE,
      NODE_OPTIONS: `--require ${JSON.stringify(join(import.meta.dirname, 'ports.cjs'))}`,
      MANUAL_PAGE: JSON.stringify({
        ports: Object.fromEntries(this.#ports),
        folder: this.#folder,
        runner: process.pid,
      }),
      CALLBOARD_SHARDS: String(shardsOr(1)),
      AWS_EC2_METADATA_DISABLED: 'true',
      npm_config_offline: 'true',
    };
  }

  remove(): void {
    fs.rmSync(this.#folder, { recursive: true, force: true, maxRetries: 5 });
  }
}
