/** The `Console` implementation backed by the real process. */
import { isatty } from 'node:tty';
import type { Console } from './dependencies.ts';

/**
 * Signals within this interval count as one. A single Ctrl-C, or a SIGTERM to the process group, arrives several times
 * because npm and bin/callboard.js also forward it.
 */
const SIGNAL_DEBOUNCE_MS = 500;
/** Polling interval for the parent shell created by `npm start`. */
const SHELL_POLL_MS = 500;
const HANGUP_IGNORED = 'callboard: ignored SIGHUP, which reloads nothing; send SIGTERM to stop\n';

/** The standard streams that were a terminal at the start. Under systemd or nohup there are none. */
const terminals = [0, 1, 2].filter(isatty);

const { npm_lifecycle_event: script, npm_package_name: project } = process.env;
const shell = script === 'start' && project === 'callboard' ? process.ppid : null;

/**
 * Calls `run` when the `npm start` shell exits, detected by a change of parent pid. Killing npm kills that shell
 * without signalling this process, which would otherwise keep its ports and data folder.
 * @returns a function that stops polling.
 */
function whenShellEnds(run: () => void): () => void {
  if (shell === null) return () => {};
  const timer = setInterval(() => {
    if (process.ppid === shell) return;
    clearInterval(timer);
    run();
  }, SHELL_POLL_MS).unref();
  return () => clearInterval(timer);
}

export const processConsole: Console = {
  input: process.stdin,
  output: process.stdout,
  errors: process.stderr,
  environment: process.env,
  onInterrupt: (run) => {
    const signals = ['SIGINT', 'SIGTERM'] as const;
    let lastSignalMs = Number.NEGATIVE_INFINITY;
    const onSignal = (): void => {
      const now = performance.now();
      if (now - lastSignalMs < SIGNAL_DEBOUNCE_MS) return;
      lastSignalMs = now;
      run();
    };
    // A closed terminal sends several hangups, and none of them may cut an orderly stop short.
    const onHangup = (): void => {
      if (terminals.length === 0) process.stderr.write(HANGUP_IGNORED);
      else if (lastSignalMs === Number.NEGATIVE_INFINITY) onSignal();
    };
    for (const signal of signals) process.on(signal, onSignal);
    process.on('SIGHUP', onHangup);
    const unwatch = whenShellEnds(onSignal);
    return () => {
      unwatch();
      process.off('SIGHUP', onHangup);
      for (const signal of signals) process.off(signal, onSignal);
    };
  },
  exit: (code) => process.exit(code),
};
