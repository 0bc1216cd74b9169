/** The words from which the stories of a chaos run are made. */
import type { ChaosCause, ChaosExplanation, ChaosFault, ChaosScenario } from '../../../model/operations/chaos.ts';
import type { ProcessEnd } from '../history.ts';

export type Step = ChaosExplanation['story'][number];
export type Judgement = readonly [party: ChaosExplanation['party'], cause: ChaosCause, summary: string];

export const processName = (process: number | undefined): string =>
  process === undefined ? 'the program' : `process ${process}`;

export function faultSteps({ kind, node, process, fromMs, toMs }: ChaosFault): Step[] {
  // The system still accepts bytes for a frozen process, so a delivery can fall between the two steps.
  if (kind === 'kill-program')
    return [
      { atMs: fromMs, text: `the chaos run froze ${processName(process)}` },
      { atMs: toMs, text: `the chaos run killed ${processName(process)} with kill -9` },
    ];
  const length = `${((toMs - fromMs) / 1_000).toFixed(1)} s`;
  const texts: Partial<Record<ChaosScenario, string>> = {
    'kill-plugin': 'killed the processes of the plugins with kill -9',
    sigterm: `sent SIGTERM to ${processName(process)}`,
    'pause-program': `paused ${processName(process)} for ${length}`,
    reset: "reset the program's connections",
    'lost-response': `dropped the broker's responses for ${length}, and then reset the connections`,
    silence: `dropped all of the program's traffic for ${length}, and then reset the connections`,
    delay: `delayed the program's traffic for ${length}`,
    'thin-link': `throttled the program's traffic for ${length}`,
  };
  const text = texts[kind] ?? `injected ${kind} on ${node === null ? 'all nodes' : `node ${node}`}, for ${length}`;
  return [{ atMs: fromMs, text: `the chaos run ${text}` }];
}

export function endStep({ process, atMs, by, outcome }: ProcessEnd): Step {
  const how = typeof outcome === 'number' ? `exited with ${outcome}` : `was ended by ${outcome}`;
  return { atMs, text: `process ${process} ${how}${by === 'itself' ? ', which the chaos run had not asked for' : ''}` };
}

/** Sorts the steps by time. Those without a time keep their order at the end. */
export function explanation(
  id: string | null,
  [party, cause, summary]: Judgement,
  steps: readonly (Step | false | undefined)[],
): ChaosExplanation {
  const timeOf = ({ atMs }: Step): number => atMs ?? Number.MAX_SAFE_INTEGER;
  const story = steps.flatMap((step) => step || []).sort((one, other) => timeOf(one) - timeOf(other));
  return { id, party, cause, summary, story, manual: `docs/guides/chaos-failures.md#${cause}` };
}
