/** Explains a program that has exited, or has stopped working. */
import type { ChaosExplanation, ChaosFault } from '../../../model/operations/chaos.ts';
import type { History, ProcessEnd } from '../history.ts';
import type { Traffic } from '../program/traffic.ts';
import { endStep, explanation, faultSteps, type Judgement } from './story.ts';

const RESTART_ADVICE = 'If a supervisor restarts it in production, pass --restart.';
const MAY_WAIT_FOR_BROKER = 'Either it hangs in its own code or its client library, or it waits for the broker.';
const KEEPING_CONNECTIONS: readonly ChaosFault['kind'][] = [
  'delay',
  'thin-link',
  'kill-program',
  'kill-plugin',
  'sigterm',
  'pause-program',
  'slow-disk',
];

export function explainExit(end: ProcessEnd, faults: readonly ChaosFault[]): ChaosExplanation {
  const fault = faults.findLast(({ fromMs }) => fromMs <= end.atMs);
  const judgement: Judgement =
    fault === undefined || KEEPING_CONNECTIONS.includes(fault.kind)
      ? ['application', 'program-stopped', `The program exited by itself; its output may say why. ${RESTART_ADVICE}`]
      : [
          'application',
          'no-reconnection',
          `The program exited after a fault of its connection, instead of connecting again. ${RESTART_ADVICE}`,
        ];
  return explanation(null, judgement, [...(fault ? faultSteps(fault) : []), endStep(end)]);
}

/** @param hasOutput the program sends messages of its own. */
export function explainStall(
  fault: ChaosFault,
  endedAtMs: number,
  history: History,
  { open, latest }: Traffic,
  hasOutput: boolean,
): ChaosExplanation {
  const judge = (): Judgement => {
    if (latest.deliveryMs > endedAtMs + 1_000) {
      const what = 'The broker went on delivering messages, but the program finished none of them.';
      const halfwayMs = (endedAtMs + history.elapsedMs) / 2;
      const isUnanswered = [...open].some(({ askedAtMs = Infinity }) => askedAtMs < halfwayMs);
      return hasOutput || isUnanswered
        ? ['unknown', 'program-stopped', `${what} ${MAY_WAIT_FOR_BROKER}`]
        : ['application', 'program-stopped', what];
    }
    if (open.size === 0 && latest.responseMs >= 0 && latest.closeMs <= endedAtMs + 1_000 && fault.process === undefined)
      return ['application', 'no-reconnection', 'The program lost its connection, and never tried to connect again.'];
    return [
      'unknown',
      'no-reconnection',
      'The program did not get back to work. It may not have subscribed again, or it waits for something that takes longer than --max-wait.',
    ];
  };
  return explanation(null, judge(), [
    ...faultSteps(fault),
    latest.deliveryMs >= 0 && { atMs: latest.deliveryMs, text: 'the program got its last message' },
    { atMs: history.workedAtMs, text: "the run saw the program's last result" },
    { atMs: history.elapsedMs, text: `all nodes are ready, and the program has ${open.size} connections to them` },
  ]);
}
