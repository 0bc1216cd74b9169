/** Interrupts synchronous code, also inside a regular expression. */
import { createContext, Script } from 'node:vm';

const context = createContext({ work: null });
const script = new Script('work()');

/**
 * Returns false if `work` was interrupted, in which case none of its `catch` or `finally` blocks has run.
 * Each call starts a watchdog thread, so it costs too much to be made for every record.
 */
export function finishesWithin(timeoutMs: number, work: () => void): boolean {
  context.work = work;
  try {
    script.runInContext(context, { timeout: Math.ceil(timeoutMs) });
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ERR_SCRIPT_EXECUTION_TIMEOUT') return false;
    throw error;
  } finally {
    context.work = null;
  }
}

/** The processor time that this process has used. Unlike elapsed time, it does not grow on a busy or paused machine. */
export function processorMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}
