/** Runs the user's program during a chaos run, and reads its `processed VALUE`, `sent VALUE` and `ready` lines. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { History } from './history.ts';

export class Program {
  /** The number of messages that the current process has reported. */
  reports = 0;
  isReady = false;
  readonly #command: readonly string[];
  readonly #environment: Readonly<Record<string, string>>;
  readonly #history: History;
  #child: ChildProcess | null = null;

  constructor(command: readonly string[], environment: Readonly<Record<string, string>>, history: History) {
    this.#command = command;
    this.#environment = environment;
    this.#history = history;
  }

  get running(): boolean {
    return this.#child !== null;
  }

  start(): void {
    const [file = '', ...args] = this.#command;
    const history = this.#history;
    // Its own process group, so that a kill also reaches the children of a wrapper such as npm.
    const child = spawn(file, args, {
      env: { ...process.env, ...this.#environment },
      detached: true,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const killOnExit = (): void => killGroup(child);
    process.once('exit', killOnExit);
    this.#child = child;
    this.reports = 0;
    child.on('error', (error) => history.unfinished.add(`cannot run ${file}: ${error.message}`));
    child.on('close', (code, signal) => {
      process.off('exit', killOnExit);
      if (this.#child === child && child.pid !== undefined && code !== 0)
        history.errors.add(`the program exited with ${code ?? signal}`);
      this.#child = null;
    });
    createInterface({ input: child.stdout }).on('line', (line) => {
      this.isReady ||= line === 'ready';
      const [, kind, value] = /^(processed|sent) (.+)$/.exec(line) ?? [];
      if (value === undefined) return;
      this.reports++;
      if (kind === 'processed') history.recordProcessed(value);
      else history.recordAcknowledged(value);
    });
  }

  async kill(): Promise<void> {
    const child = this.#child;
    if (child?.pid === undefined) return;
    this.#child = null;
    killGroup(child);
    await once(child, 'close');
  }
}

function killGroup(child: ChildProcess): void {
  try {
    if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
  } catch {
    child.kill('SIGKILL');
  }
}
