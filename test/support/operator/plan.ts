/**
 * Draws the steps of a seed. Each seed attends to a few consumers and uses only some of the actions ("swarm testing"),
 * because faults lie where several steps meet the same subject, and a uniform draw rarely brings those together.
 */
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { CONSUMERS, type Consumer, isComponent, isConnector } from './consumers.ts';
import { hasAccounts, type Layout } from './layout.ts';
import { FORMS, type Manner } from './operator.ts';
import { ACCESS_ACTIONS } from './steps/access.ts';
import type { Action, Draw } from './steps/action.ts';
import { APP_ACTIONS } from './steps/apps.ts';
import { COMPONENT_ACTIONS } from './steps/components.ts';
import { CONNECTOR_ACTIONS } from './steps/connectors.ts';
import { CRASH } from './steps/crashes.ts';
import { EVENT_ACTIONS } from './steps/events.ts';
import { GROUP_ACTIONS } from './steps/groups.ts';
import { QUEUE_ACTIONS } from './steps/queues.ts';
import { SCHEMA_ACTIONS } from './steps/schemas.ts';
import { BESIDE_STANDBY, STANDBY_ACTIONS, SWITCHES } from './steps/standby.ts';
import { STORE_ACTIONS } from './steps/store.ts';
import { TIME_ACTIONS, WEEK, WEEKS_DOWN } from './steps/time.ts';
import { TOOL_ACTIONS } from './steps/tools.ts';
import { TOPIC_ACTIONS } from './steps/topics.ts';
import { UNDO_ACTIONS } from './steps/undo.ts';

export const ACTIONS: readonly Action[] = [
  ...TOPIC_ACTIONS,
  ...GROUP_ACTIONS,
  ...QUEUE_ACTIONS,
  ...COMPONENT_ACTIONS,
  ...CONNECTOR_ACTIONS,
  ...UNDO_ACTIONS,
  ...EVENT_ACTIONS,
  ...TIME_ACTIONS,
  ...STORE_ACTIONS,
  ...SCHEMA_ACTIONS,
  ...ACCESS_ACTIONS,
  ...APP_ACTIONS,
  ...TOOL_ACTIONS,
  CRASH,
  ...STANDBY_ACTIONS,
];

export interface Step {
  /** Its place in the seed's full sequence, from 1. */
  readonly number: number;
  readonly action: Action;
  readonly consumer: Consumer;
  readonly manner: Manner;
  /** Seeds the step's own choices, so that they stay the same when other steps are left out. */
  readonly seed: number;
}

/** These take seconds each. */
const USES_MAX: Readonly<Record<string, number>> = {
  [WEEK.name]: 2,
  [WEEKS_DOWN.name]: 2,
  [CRASH.name]: 2,
  'a node restarts': 2,
  'a node freezes': 1,
};

const NEGLECT_STEPS = 5;
const WAITS = [WEEK, WEEKS_DOWN];

const pickFrom = <T>(random: SeededRandom, choices: readonly T[]): T => choices[random.below(choices.length)] as T;

const isPossible = ({ needs }: Action, layout: Layout): boolean =>
  needs === undefined || { cluster: layout.isCluster, accounts: hasAccounts(layout), app: layout.isApp }[needs];

function pickAction(random: SeededRandom, actions: readonly Action[]): Action | undefined {
  let rest = random.next() * actions.reduce((sum, { weight = 1 }) => sum + weight, 0);
  return actions.find(({ weight = 1 }) => {
    rest -= weight;
    return rest < 0;
  });
}

function stepOf(random: SeededRandom, number: number, action: Action, consumer: Consumer): Step {
  const mode = pickFrom(random, ['quiet', 'quiet', 'quiet', 'quiet', 'busy', 'busy', 'busy', 'preview'] as const);
  const manner = { form: random.below(FORMS), mode, followsAdvice: random.chance(0.6) };
  return { number, action, consumer, manner, seed: random.uint32() };
}

/** Replaces some steps by lasting conditions of any consumers and a week, so that one costly wait tests several. */
function addNeglect(random: SeededRandom, steps: Step[]): void {
  const first = random.below(steps.length - NEGLECT_STEPS);
  // A connector can be left in the most conditions.
  const candidates = [...CONSUMERS, ...CONSUMERS.filter(isConnector), ...CONSUMERS.filter(isConnector)];
  for (let index = first; index < first + NEGLECT_STEPS; index++) {
    const consumer = pickFrom(random, candidates);
    const lasting = ACTIONS.filter((action) => action.isLasting && action.fits?.(consumer));
    const action = index < first + NEGLECT_STEPS - 1 ? pickFrom(random, lasting) : pickFrom(random, WAITS);
    steps[index] = stepOf(random, index + 1, action, consumer);
  }
}

export function plan(seed: number, length: number, layout: Layout): Step[] {
  const random = new SeededRandom(seed);
  // Components have more ways to fail than clients.
  const candidates = [...CONSUMERS, ...CONSUMERS.filter(isComponent)];
  const subjects = Array.from({ length: random.between(2, 3) }, () => pickFrom(random, candidates));
  const possible = ACTIONS.filter((one) => isPossible(one, layout) && !STANDBY_ACTIONS.includes(one));
  const chosen = possible.filter(({ weight = 1 }) => random.chance(weight > 1 ? 0.7 : 0.4));
  const steps: Step[] = [];
  for (let consumer = pickFrom(random, subjects); steps.length < length; ) {
    if (random.chance(0.3)) consumer = pickFrom(random, subjects);
    const isUsable = (action: Action): boolean =>
      (action.fits?.(consumer) ?? true) &&
      steps.filter((step) => step.action === action).length < (USES_MAX[action.name] ?? length);
    const wait = pickFrom(random, WAITS);
    const isTimeToWait = steps.at(-1)?.action.isLasting && isUsable(wait) && random.chance(0.3);
    const drawn = pickAction(random, chosen.filter(isUsable)) ?? pickAction(random, possible.filter(isUsable));
    const action = isTimeToWait || drawn === undefined ? wait : drawn;
    steps.push(stepOf(random, steps.length + 1, action, consumer));
  }
  if (length > NEGLECT_STEPS && random.chance(0.5)) addNeglect(random, steps);
  return steps;
}

/** Every third step concerns the standby. The last is a switch, which shows what the standby was worth. */
export function planWithStandby(seed: number, length: number, layout: Layout): Step[] {
  const random = new SeededRandom(seed);
  const beside = ACTIONS.filter(
    (one) => (BESIDE_STANDBY.includes(one.name) || UNDO_ACTIONS.includes(one)) && isPossible(one, layout),
  );
  return Array.from({ length }, (_, index) => {
    const consumer = pickFrom(random, CONSUMERS);
    const ordinary = beside.filter((action) => action.fits?.(consumer) ?? true);
    const actions = index === length - 1 ? SWITCHES : index % 3 === 2 ? STANDBY_ACTIONS : ordinary;
    return stepOf(random, index + 1, pickAction(random, actions) as Action, consumer);
  });
}

/** Replaces every other step by one whose name matches, and leaves the standby's steps in their places. */
export function favour(steps: readonly Step[], pattern: RegExp, layout: Layout): Step[] {
  const matching = ACTIONS.filter((one) => pattern.test(one.name) && isPossible(one, layout));
  const actions = matching.filter((one) => layout.hasStandby || !STANDBY_ACTIONS.includes(one));
  return steps.map((step, index) => {
    if (index % 2 === 1 || STANDBY_ACTIONS.includes(step.action)) return step;
    const random = new SeededRandom(step.seed);
    const action = pickAction(random, actions);
    if (action === undefined) throw new Error(`no step matches ${pattern}`);
    const fitting = CONSUMERS.filter((one) => action.fits?.(one) ?? true);
    return { ...step, action, consumer: fitting.includes(step.consumer) ? step.consumer : pickFrom(random, fitting) };
  });
}

export function drawOf({ consumer, seed }: Step): Draw {
  const random = new SeededRandom(seed);
  const source = pickFrom(random, consumer.sources);
  const topic = consumer.owns.length > 0 && random.chance(0.5) ? pickFrom(random, consumer.owns) : source;
  return { consumer, source, topic, pick: (...choices) => pickFrom(random, choices) };
}
