/**
 * Runs a real node as a child process, with a temporary folder and free ports, for tests that kill and restart it. Uses
 * only the CLI and the ports, as a user would.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { compileCacheOfNodes } from '../../src/testing/test-node.ts';
import { testConsole, testDependencies } from './console.ts';
import { shardsOr } from './shards.ts';
import { bind, type Release, takeSlots } from './slots.ts';

export const BIN = fileURLToPath(new URL('../../bin/callboard.js', import.meta.url));
/** Limit on readiness polls, which are at least 60 ms apart. */
const READY_POLLS_MAX = 1_500;
const EXIT_MS_MAX = 60_000;

export interface NodeOptions {
  /** Default: `shardsOr(1)`. Benchmarks may ask for the node's own default. */
  readonly shards?: number | 'default';
  readonly flags?: readonly string[];
  /** An existing data folder; by default a new temporary one. */
  readonly data?: string;
  /** URL of a module to preload in every thread. */
  readonly preload?: string;
  /** Path of the CLI to run, for testing another release. */
  readonly bin?: string;
}

export interface Finished {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** These commands use the broker's own code or the environment of their process. */
export const NEED_A_PROCESS = [
  'chaos',
  'cluster',
  'completion',
  'config',
  'connector',
  'health',
  'log',
  'start',
  '--version',
];

/** Runs a CLI command and returns its exit code and output. A client's command runs in this process, which is cheaper. */
export async function callboard(
  args: readonly string[],
  options: {
    readonly input?: string;
    readonly server?: string;
    readonly bin?: string;
    readonly env?: NodeJS.ProcessEnv;
    /** For a subcommand that only talks to a node, such as `config set`. */
    readonly isInProcess?: boolean;
  } = {},
): Promise<Finished> {
  const env = {
    ...process.env,
    ...options.env,
    ...(options.server !== undefined && { CALLBOARD_SERVER: options.server }),
  };
  const { bin = BIN } = options;
  if (bin === BIN && (options.isInProcess || !NEED_A_PROCESS.includes(args[0] ?? ''))) {
    const { cli } = await import('../../src/cli/index.ts');
    const console = testConsole(options.input, env as Record<string, string>);
    return { code: await cli(args, testDependencies(), console), stdout: console.out(), stderr: console.err() };
  }
  const child = spawn(process.execPath, [bin, ...args], { stdio: ['pipe', 'pipe', 'pipe'], env });
  child.stdin.on('error', () => child.stdin.destroy());
  child.stdin.end(options.input ?? '');
  const [stdout, stderr] = [gather(child.stdout), gather(child.stderr)];
  const code = await new Promise<number | null>((resolve, reject) => {
    child.on('error', reject);
    child.on('close', resolve);
  });
  return { code, stdout: stdout(), stderr: stderr() };
}

function gather(stream: NodeJS.ReadableStream): () => string {
  const chunks: Buffer[] = [];
  stream.on('data', (chunk: Buffer) => chunks.push(chunk));
  return () => Buffer.concat(chunks).toString();
}

/**
 * Returns a port below the ephemeral range, reserved until this process exits. Neither an outgoing connection nor a
 * parallel test file can then take it while a node restarts.
 */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = 20_000 + Math.floor(Math.random() * 12_000);
    // The UDP port of the same number is the reservation, which leaves TCP free. Nodes that pick a port respect it.
    if ((await bind(port)) !== null && (await isFree(port))) return port;
  }
}

function isFree(port: number): Promise<boolean> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}

/** A test file can end without its hooks. */
const running = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

export class TestNode {
  readonly data: string;
  readonly port: number;
  readonly kafkaPort: number;
  readonly adminPort: number;
  /** Further variables for the next starts. */
  environment: NodeJS.ProcessEnv = {};
  readonly #flags: readonly string[];
  readonly #nodeArgs: readonly string[];
  /** The node keeps its slot while it is down, so that a restart does not wait. */
  readonly #release: Release;
  #child: ChildProcess | null = null;
  #exited: Promise<number | null> = Promise.resolve(null);
  #output: () => string = () => '';
  #errors: () => string = () => '';

  private constructor(
    data: string,
    ports: readonly [number, number, number],
    flags: readonly string[],
    nodeArgs: readonly string[],
    release: Release,
  ) {
    this.#release = release;
    this.data = data;
    this.#nodeArgs = nodeArgs;
    [this.port, this.kafkaPort, this.adminPort] = ports;
    this.#flags = flags;
  }

  /** Starts a node and waits until it is ready. */
  static async start(options: NodeOptions = {}): Promise<TestNode> {
    const data = options.data ?? (await mkdtemp(join(tmpdir(), 'callboard-')));
    const { shards = shardsOr(1), flags = [] } = options;
    const nodeArgs = [
      ...(options.preload === undefined ? [] : ['--import', options.preload]),
      options.bin ?? BIN,
      'start',
    ];
    if (shards !== 'default') nodeArgs.push('--shards', String(shards));
    const ports = [await freePort(), await freePort(), await freePort()] as const;
    const node = new TestNode(data, ports, flags, nodeArgs, await takeSlots(1));
    try {
      await node.startAgain();
      return node;
    } catch (error) {
      node.#release();
      throw error;
    }
  }

  get server(): string {
    return `127.0.0.1:${this.port}`;
  }
  /** The Kafka bootstrap address. */
  get kafka(): string {
    return `127.0.0.1:${this.kafkaPort}`;
  }
  get pid(): number {
    const pid = this.#child?.pid;
    if (pid === undefined) throw new Error('the node is not running');
    return pid;
  }
  /** Resolves with the exit code of the running process. */
  get exited(): Promise<number | null> {
    return this.#exited;
  }
  get output(): string {
    return this.#output() + this.#errors();
  }

  async startAgain(flags: readonly string[] = this.#flags): Promise<void> {
    const ports = { native: this.port, kafka: this.kafkaPort, admin: this.adminPort };
    const portFlags = Object.entries(ports).flatMap(([name, port]) => [`--${name}-port`, String(port)]);
    const args = [...this.#nodeArgs, '--data', this.data, ...portFlags, ...flags];
    const env = { ...process.env, NODE_COMPILE_CACHE: compileCacheOfNodes(), ...this.environment };
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'], env });
    this.#child = child;
    running.add(child.once('exit', () => running.delete(child)));
    this.#output = gather(child.stdout);
    this.#errors = gather(child.stderr);
    this.#exited = new Promise((resolve) => child.on('exit', (code) => resolve(code)));
    await this.#untilReady();
  }

  /** Sends SIGKILL and waits for the exit. */
  async kill(): Promise<void> {
    this.#child?.kill('SIGKILL');
    await this.#exited;
    this.#child = null;
  }

  /** Sends SIGTERM and returns the exit code. */
  async stop(): Promise<number | null> {
    this.#child?.kill('SIGTERM');
    const late = setTimeout(() => this.#child?.kill('SIGKILL'), EXIT_MS_MAX);
    const code = await this.#exited;
    clearTimeout(late);
    this.#child = null;
    return code;
  }

  /** Kills the node for good if it is running, and leaves its data folder to another node. */
  async abandon(): Promise<void> {
    if (this.#child !== null) await this.kill();
    this.#release();
  }

  /** Kills the node if it is running and removes its data folder. */
  async dispose(): Promise<void> {
    await this.abandon();
    await rm(this.data, { recursive: true, force: true });
  }

  async #untilReady(): Promise<void> {
    let exited = false;
    void this.#exited.then(() => {
      exited = true;
    });
    // Count polls instead of time, to tolerate a stalled machine.
    for (let polls = 0; polls < READY_POLLS_MAX; polls++) {
      if (exited) throw new Error(`the node exited during start-up:\n${this.output}`);
      const response = await fetch(`http://127.0.0.1:${this.adminPort}/health/ready`).catch(() => null);
      if (response?.status === 200) return;
      await new Promise((resolve) => setTimeout(resolve, 60));
    }
    throw new Error(`the node is not ready after ${READY_POLLS_MAX} polls:\n${this.output}`);
  }
}
