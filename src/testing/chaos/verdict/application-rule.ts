/** Runs the user's check of the application's own rule, such as that all balances add up. */
import { setTimeout as sleep } from 'node:timers/promises';
import { stripVTControlCharacters } from 'node:util';
import type { ChaosOptions, ChaosReport } from '../../../model/operations/chaos.ts';
import type { Run } from '../parts.ts';
import { type Environment, ProcessGroup } from '../program/process-group.ts';

type Check = NonNullable<ChaosOptions['check']>;

interface Outcome {
  readonly verdict: ChaosReport['verdict'];
  /** The rest of a sentence that begins with "the check". */
  readonly problem?: string;
}

const CHECK_MS_MAX = 300_000;
const OUTPUT_CHARS_MAX = 50_000;
const LINES_MAX = 100;
const LINE_CHARS_MAX = 500;
/** The exit codes of a shell, and of cmd.exe, for a command that it cannot find or execute. */
const NOT_STARTED: readonly unknown[] = [126, 127, 9009];

/** Call once the application has caught up. While it has not, its rule need not hold. */
export async function checkApplicationRule(
  { options, history, traffic, show }: Pick<Run, 'options' | 'history' | 'traffic' | 'show'>,
  environment: Environment,
): Promise<void> {
  if (options.check === undefined) return;
  if (!history.complete.consumer || history.isCutShort) {
    history.notes.add('the check did not run, because the run ended before the application had caught up');
    return;
  }
  show('running the check');
  history.isCheckRunning = true;
  const { problem, ...check } = await runCheck(options.check, environment, CHECK_MS_MAX, options.signal);
  history.isCheckRunning = false;
  history.check = check;
  if (check.verdict === 'none') history.unfinished.add(`the check ${problem}`);
  if (check.verdict !== 'failed') return;
  history.errors.add(`the check ${problem}`);
  const repeated = [...traffic.deliveries.keys()].filter((id) => traffic.arrivalsOf(id).length > 1);
  if (repeated.length > 0)
    history.notes.add(
      `${repeated.length} messages were delivered more than once, such as ${repeated.slice(0, 3).join(', ')}; that repeats work which is not in one transaction with the message's id`,
    );
}

/** A check that cannot start or does not end says nothing about the rule, so it has no verdict. @throws the signal's reason. */
export async function runCheck(
  check: Check,
  environment: Environment,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<Outcome & { readonly output: string[] }> {
  signal?.throwIfAborted();
  let text = '';
  const print = (more: string): void => {
    text = (text + more).slice(-OUTPUT_CHARS_MAX);
  };
  const group = typeof check === 'string' ? new ProcessGroup(check, environment) : undefined;
  const ended = new AbortController();
  const late: Outcome = { verdict: 'none', problem: `did not end within ${timeoutMs / 1_000} s` };
  const outcome = await Promise.race([
    typeof check === 'string'
      ? outcomeOfCommand(group as ProcessGroup, print)
      : outcomeOfCall(() => check(environment), print),
    sleep(timeoutMs, late, { signal: AbortSignal.any([ended.signal, signal ?? ended.signal]) }).catch(() => late),
  ]);
  ended.abort();
  await group?.kill();
  signal?.throwIfAborted();
  const lines = stripVTControlCharacters(text)
    .split(/[\r\n]+/)
    .filter((line) => line !== '');
  return { ...outcome, output: lines.slice(-LINES_MAX).map((line) => line.slice(0, LINE_CHARS_MAX)) };
}

async function outcomeOfCommand(group: ProcessGroup, print: (text: string) => void): Promise<Outcome> {
  for (const stream of [group.stdout, group.stderr]) stream.on('data', print);
  const end = await group.ended;
  if (end === 0) return { verdict: 'passed' };
  if (end instanceof Error) return { verdict: 'none', problem: `could not be started: ${end.message}` };
  if (NOT_STARTED.includes(end))
    return { verdict: 'none', problem: `could not be started: the shell exited with ${end}` };
  return { verdict: 'failed', problem: typeof end === 'number' ? `exited with ${end}` : `was ended by ${end}` };
}

async function outcomeOfCall(call: () => unknown, print: (text: string) => void): Promise<Outcome> {
  try {
    return (await call()) === false ? { verdict: 'failed', problem: 'returned false' } : { verdict: 'passed' };
  } catch (error) {
    const message = stripVTControlCharacters(String((error as Error | undefined)?.message ?? error));
    print(message);
    return { verdict: 'failed', problem: `threw an error: ${message.split('\n', 1)[0]?.slice(0, LINE_CHARS_MAX)}` };
  }
}
