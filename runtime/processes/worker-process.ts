/**
 * Runs a module in a child process with a memory limit. Unlike a thread, a process can be limited in its Buffers too,
 * can be ended inside a blocking call, and cannot take the node down with a native crash.
 */
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { MIB } from '../../src/model/limits.ts';
import { REASON_FD } from './limits.ts';

export interface WorkerProcess<Out> {
  send(message: Out): void;
  kill(reason: string): void;
  /** Resolves with the reason, after the last message has been received. */
  readonly ended: Promise<string>;
}

export interface ProcessOptions {
  /** Gives it no environment, and discards its output. */
  readonly isSealed?: boolean;
  /** It holds thousands of small objects at a time, which a larger young generation frees without copying them. */
  readonly worksInBulk?: boolean;
  /** It may multiply its memory limit by up to this, with `setMemoryShares`. */
  readonly sharesMax?: number;
}

/** With this variable, which `node --watch` sets, a forked process reports each import as a message to its parent. */
export const forkEnvironment = (): NodeJS.ProcessEnv => ({ ...process.env, WATCH_REPORT_DEPENDENCIES: undefined });

/** The module must call `enforceLimits`. Its output goes to this process's standard error. */
export function startWorkerProcess<In, Out extends object>(
  module: URL,
  memoryBytes: number,
  receive: (message: In) => void,
  { isSealed = false, worksInBulk = false, sharesMax = 1 }: ProcessOptions = {},
): WorkerProcess<Out> {
  const isLarge = memoryBytes >= 512 * MIB;
  const semiSpaceMib = worksInBulk && isLarge ? 16 : 8;
  const output = isSealed ? 'ignore' : 2;
  const child = fork(fileURLToPath(module), [String(memoryBytes)], {
    // V8 must collect garbage well before the process reaches its limit.
    execArgv: [
      `--max-old-space-size=${Math.floor((sharesMax * memoryBytes) / MIB / 2)}`,
      `--max-semi-space-size=${semiSpaceMib}`,
      // Buffers count towards the limit that starts a full collection, and a small heap's is reached every few megabytes.
      ...(isLarge ? ['--initial-old-space-size=64'] : []),
      ...(sharesMax > 1 ? ['--heap-growing-percent=100'] : []),
    ],
    serialization: 'advanced',
    stdio: ['ignore', output, output, 'ipc', 'pipe'],
    env: forkEnvironment(),
    // Under Yarn's Plug'n'Play, no module can be found without the loader in NODE_OPTIONS.
    ...(isSealed && { env: process.versions.pnp ? { NODE_OPTIONS: process.env.NODE_OPTIONS } : {} }),
  });
  let reason: string | undefined;
  const kill = (why: string): void => {
    reason ??= why;
    child.kill('SIGKILL');
  };
  child.on('message', (message) => receive(message as In));
  child.on('error', (error) => kill(error.message));
  // Without free file descriptors, the child has no streams.
  child.stdio?.[REASON_FD]?.on('data', (text) => kill(String(text))).on('error', (error: Error) => kill(error.message));
  const ended = new Promise<string>((resolve) => {
    child.once('close', (code, signal) => {
      const hint = signal === 'SIGABRT' ? ', probably because it ran out of heap memory' : '';
      resolve(reason ?? `its process ended with ${signal ?? `exit code ${code}`}${hint}`);
    });
  });
  const send = (message: Out): void => {
    // A failed write means that the process is ending, which `ended` reports with a better reason.
    if (child.connected) child.send(message, (error) => error && child.kill('SIGKILL'));
  };
  return { send, kill, ended };
}
