/** A command in a process group of its own, so that a signal also reaches the children of a wrapper such as npm. */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Readable } from 'node:stream';
import { MIB } from '../../../model/limits.ts';

export type Environment = Readonly<Record<string, string>>;

/** How long the output of a killed group may stay open, which a daemon that has left the group can cause. */
const DRAIN_MS = 3_000;
const OUTPUT_CHARS_MAX = 256 * MIB;
const ERROR_CHARS_MAX = 1_000;

const running = new Set<ProcessGroup>();
const killAll = (): void => {
  for (const group of running) group.signal('SIGKILL');
};

export class ProcessGroup {
  readonly pid: number | undefined;
  readonly stdout: Readable;
  readonly stderr: Readable;
  /** The exit code or the signal, once the output has ended, or the reason why the command could not start. */
  readonly ended: Promise<number | string | Error>;
  readonly #child: ChildProcess;

  /** @param command a string runs in the shell. */
  constructor(command: string | readonly string[], environment: Environment) {
    const [file = '', ...args] = typeof command === 'string' ? [command] : command;
    const child = spawn(file, args, {
      env: { ...process.env, ...environment },
      shell: typeof command === 'string',
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    this.#child = child;
    this.pid = child.pid;
    this.stdout = child.stdout.setEncoding('utf8');
    this.stderr = child.stderr.setEncoding('utf8');
    if (running.add(this).size === 1) process.on('exit', killAll);
    this.ended = new Promise<number | string | Error>((resolve) =>
      child.on('error', resolve).on('close', (code, signal) => resolve(code ?? signal ?? 0)),
    ).finally(() => {
      running.delete(this);
      if (running.size === 0) process.off('exit', killAll);
    });
  }

  signal(name: NodeJS.Signals): void {
    if (this.pid === undefined || !running.has(this)) return;
    try {
      process.kill(-this.pid, name);
    } catch {
      if (name === 'SIGKILL') this.#child.kill(name);
    }
  }

  async kill(): Promise<void> {
    this.signal('SIGKILL');
    const timer = setTimeout(() => [this.stdout, this.stderr].map((stream) => stream.destroy()), DRAIN_MS);
    await this.ended;
    clearTimeout(timer);
  }
}

/** Runs a command and returns its output. Rejects with the rest of a sentence that begins with the command's name. */
export async function runCommand(
  command: string | readonly string[],
  environment: Environment,
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<string> {
  signal?.throwIfAborted();
  const group = new ProcessGroup(command, environment);
  let [output, errors, problem] = ['', '', ''];
  const end = (why: string): void => {
    if (problem === '') void group.kill();
    problem ||= why;
  };
  const interrupt = (): void => end('was interrupted');
  group.stdout.on('data', (text: string) => {
    if (output.length > OUTPUT_CHARS_MAX) end(`printed more than ${OUTPUT_CHARS_MAX / MIB} MiB`);
    else output += text;
  });
  group.stderr.on('data', (text: string) => {
    errors = (errors + text).slice(-ERROR_CHARS_MAX);
  });
  const timer = setTimeout(end, timeoutMs, `did not end within ${timeoutMs / 1_000} s`);
  signal?.addEventListener('abort', interrupt);
  const outcome = await group.ended;
  clearTimeout(timer);
  signal?.removeEventListener('abort', interrupt);
  if (outcome === 0 && problem === '') return output;
  const said = errors.replace(/\s+/g, ' ').trim();
  throw new Error(`${problem || `exited with ${outcome}`}${said && `: ${said}`}`);
}
