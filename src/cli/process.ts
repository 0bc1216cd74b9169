/** The real process as commands see it: standard streams, environment, signals. */
import type { Console } from './dependencies.ts';

/**
 * One Ctrl-C comes several times: from the terminal, and from npm and bin/callboard.js, which pass it on; so does the
 * SIGTERM of who ends a group of processes. Signals that come so soon after the first are the same, ms.
 */
const SAME_MS = 500;
/** How often is looked whether the shell is still there that `npm start` has put in front, ms. */
const SHELL_LOOK_MS = 500;

const { npm_lifecycle_event: script, npm_package_name: project } = process.env;
const shell = script === 'start' && project === 'callboard' ? process.ppid : null;

/**
 * Who ends npm ends its shell, which tells nobody: this process would run on, and hold its ports and its folder. Whoever
 * takes a process without a parent has another number.
 * @returns stops looking.
 */
function whenShellEnds(run: () => void): () => void {
  if (shell === null) return () => {};
  const timer = setInterval(() => {
    if (process.ppid === shell) return;
    clearInterval(timer);
    run();
  }, SHELL_LOOK_MS).unref();
  return () => clearInterval(timer);
}

export const processConsole: Console = {
  input: process.stdin,
  output: process.stdout,
  errors: process.stderr,
  environment: process.env,
  onInterrupt: (run) => {
    const signals = ['SIGINT', 'SIGTERM'] as const;
    let heardMs = Number.NEGATIVE_INFINITY;
    const hear = (): void => {
      const now = performance.now();
      if (now - heardMs < SAME_MS) return;
      heardMs = now;
      run();
    };
    for (const signal of signals) process.on(signal, hear);
    const unwatch = whenShellEnds(hear);
    return () => {
      unwatch();
      for (const signal of signals) process.off(signal, hear);
    };
  },
  exit: (code) => process.exit(code),
};
