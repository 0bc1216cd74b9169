/** A server process with its own data folder, whose CPU and memory are read from /proc. Linux only. */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { cpuSecondsOf, memoryMib, resetPeak } from './usage.ts';

const START_MS_MAX = 120_000;
const STOP_MS_MAX = 60_000;
const ERRORS_LENGTH = 4_000;

/** Running servers, killed when this process exits. */
const running = new Set<ChildProcess>();
process.once('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

export interface Command {
  readonly program: string;
  readonly args: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  readonly cwd?: string;
  /** Readiness probe. */
  readonly answers: () => Promise<boolean>;
  readonly pollMs: number;
}

export class ServerProcess<Name extends string> {
  readonly name: Name;
  readonly folder: string;
  port = 0;
  #child: ChildProcess | null = null;
  #exited: Promise<void> = Promise.resolve();
  #errors = '';

  /** @param below parent of the data folder. */
  constructor(name: Name, below: string) {
    this.name = name;
    this.folder = mkdtempSync(join(below, `${name}-`));
  }

  get pid(): number {
    const pid = this.#child?.pid;
    if (pid === undefined) throw new Error(`${this.name} does not run: ${this.#errors}`);
    return pid;
  }

  get isRunning(): boolean {
    return this.#child !== null && this.#child.exitCode === null && this.#child.signalCode === null;
  }

  /** The tail of the server's stderr. */
  get errors(): string {
    return this.#errors;
  }

  /** @returns ms from spawn until the server is ready. */
  protected async run({ program, args, env, cwd, answers, pollMs }: Command): Promise<number> {
    const begin = performance.now();
    const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe'], env, cwd });
    this.#child = child;
    running.add(child);
    this.#errors = '';
    child.stderr.on('data', (text: Buffer) => {
      this.#errors = (this.#errors + text.toString()).slice(-ERRORS_LENGTH);
    });
    this.#exited = new Promise((resolve) =>
      child.once('exit', () => {
        running.delete(child);
        resolve();
      }),
    );
    while (!(await answers())) {
      if (child.exitCode !== null || performance.now() > begin + START_MS_MAX)
        throw new Error(`${this.name} did not start: ${this.#errors}`);
      await new Promise((resolve) => setTimeout(resolve, pollMs));
    }
    return performance.now() - begin;
  }

  /** @returns false if the server had to be killed after the timeout. */
  async stop(signal: 'SIGTERM' | 'SIGKILL' = 'SIGTERM'): Promise<boolean> {
    const child = this.#child;
    if (child === null) return true;
    let ended = true;
    child.kill(signal);
    const late = setTimeout(() => {
      ended = false;
      child.kill('SIGKILL');
    }, STOP_MS_MAX);
    await this.#exited;
    clearTimeout(late);
    this.#child = null;
    return ended;
  }

  async dispose(signal: 'SIGTERM' | 'SIGKILL' = 'SIGKILL'): Promise<void> {
    await this.stop(signal);
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 });
  }

  /** User plus system CPU time of all threads. */
  cpuSeconds(): number {
    return cpuSecondsOf(this.pid);
  }

  rssMib(): number {
    return memoryMib(this.pid, 'VmRSS');
  }

  /** Resets {@link rssPeakMib}. */
  resetPeak(): void {
    resetPeak(this.pid);
  }

  /** Peak RSS since the start or {@link resetPeak}. */
  rssPeakMib(): number {
    return memoryMib(this.pid, 'VmHWM');
  }
}
