/** Checks the options of a chaos run, and fills in their defaults. */
import { randomInt } from 'node:crypto';
import {
  APPLICATION_SCENARIOS,
  CHAOS_SCENARIOS,
  type ChaosApplicationOptions,
  type ChaosOptions,
  LINK_SCENARIOS,
  PLUGIN_RUN_SCENARIOS,
  PROGRAM_SCENARIOS,
} from '../../model/operations/chaos.ts';
import { checkName } from '../../model/topics/topic.ts';
import { portsIn } from '../free-ports.ts';
import { mayHavePlugins } from './setup.ts';

/** The history is kept in memory. */
const MESSAGES_MAX = 5_000_000;
const COPIES_MAX = 16;
const PAUSE_MS_MAX = 3_600_000;

const APPLICATION_OPTIONS = {
  message: 'string',
  samples: 'string',
  key: 'string',
  headers: 'object',
  queue: 'string',
  job: 'string',
  exchange: 'string',
  mqttName: 'string',
  results: 'string or function',
  outputTopic: 'string',
  check: 'string or function',
  producer: 'boolean',
  copies: 'number',
  restarts: 'boolean',
  setup: 'string',
  env: 'object',
  defaultPorts: 'boolean',
} satisfies Record<keyof ChaosApplicationOptions, string>;

/** These also apply to a plugin. The others describe a program's processes, or the queues that it creates. */
const PLUGIN_OPTIONS: readonly (keyof ChaosApplicationOptions)[] = [
  'message',
  'samples',
  'key',
  'headers',
  'results',
  'outputTopic',
  'check',
  'setup',
];

/** At most one option of each list may be given. */
const EXCLUSIVE: readonly (readonly (keyof ChaosOptions)[])[] = [
  ['message', 'samples'],
  ['results', 'outputTopic'],
  ['topic', 'queue', 'exchange', 'mqttName'],
  ['key', 'mqttName'],
  // The partitions of an output topic have no common order.
  ['ordered', 'outputTopic'],
];

export type Options = ChaosOptions &
  Required<
    Pick<ChaosOptions, 'scenarios' | 'durationMs' | 'seed' | 'nodes' | 'rate' | 'topic' | 'waitMsMax' | 'copies'>
  > & {
    readonly isRolling: boolean;
    readonly isApplication: boolean;
    /** The application is a plugin of the nodes, and there is no program. */
    readonly testsPlugin: boolean;
    /** The program's `processed` lines decide the verdict. */
    readonly readsLines: boolean;
    /** Otherwise a program may do nothing but send. */
    readonly mustConsume: boolean;
    /** How long the program of an application run may take from its first delivery to its first result. */
    readonly firstResultMsMax: number;
  };

const isGiven = (value: unknown): boolean => value !== undefined && value !== false;

/** @throws RangeError */
export function withDefaults(given: ChaosOptions): Options {
  const isApplication = checkApplicationOptions(given);
  const testsPlugin = isApplication && !given.program?.length;
  const {
    scenarios = testsPlugin ? PLUGIN_RUN_SCENARIOS : isApplication ? APPLICATION_SCENARIOS : CHAOS_SCENARIOS,
    durationMs = 60_000,
    seed = randomInt(1e9),
    nodes = 3,
    rate = isApplication ? 50 : 200,
    topic = 'chaos',
    waitMsMax = 90_000,
    copies = 1,
    keptNode,
  } = given;
  const isRolling = scenarios.join() === 'rolling-restart';
  if (!isRolling) checkScenarios(scenarios, given);
  if (given.pauseMs !== undefined && !scenarios.includes('pause-program'))
    throw new RangeError('only the scenario pause-program takes the length of a pause');
  if (given.pauseMs !== undefined && !(given.pauseMs > 0 && given.pauseMs <= PAUSE_MS_MAX))
    throw new RangeError(`the pause is ${given.pauseMs} ms; expected 1 to ${PAUSE_MS_MAX}`);
  if (keptNode !== undefined && !isRolling) throw new RangeError('only rolling-restart can keep a node running');
  if (keptNode !== undefined && !(Number.isInteger(keptNode) && keptNode >= 1 && keptNode <= nodes))
    throw new RangeError(`the kept node is ${keptNode}; expected 1 to ${nodes}`);
  if (!(Number.isInteger(nodes) && nodes >= 3 && nodes <= 9))
    throw new RangeError(`nodes is ${nodes}; expected 3 to 9, because failover needs a majority`);
  if (!(Number.isInteger(copies) && copies >= 1 && copies <= COPIES_MAX))
    throw new RangeError(`copies is ${copies}; expected 1 to ${COPIES_MAX}`);
  const messages = (rate * durationMs) / 1_000;
  if (!(rate > 0 && messages > 0 && messages <= MESSAGES_MAX))
    throw new RangeError(`rate and duration give ${messages} messages; expected 1 to ${MESSAGES_MAX}`);
  for (const name of [topic, given.outputTopic ?? topic].map((one) => checkName('topic', one)))
    if (!name.ok) throw new RangeError(name.fault.message);
  if (!(waitMsMax >= 0)) throw new RangeError(`waitMsMax is ${waitMsMax}; expected 0 or more`);
  portsIn(given.ports);
  if (given.waitsForReady && !given.program) throw new RangeError('only a program can report that it is ready');
  const readsLines = (given.results ?? given.outputTopic) === undefined;
  if (testsPlugin && readsLines)
    throw new RangeError('a plugin prints no "processed" lines, so the run needs results or outputTopic');
  return {
    ...given,
    testsPlugin,
    ordered: given.ordered ?? !(given.program || testsPlugin),
    ...{ scenarios, durationMs, seed, nodes, rate, topic, waitMsMax, copies, isRolling, isApplication, readsLines },
    exactlyOnce: isRolling || given.exactlyOnce === true,
    mustConsume: !readsLines || (given.message ?? given.samples) !== undefined,
    firstResultMsMax: given.waitMsMax ?? 20_000,
  };
}

/** Returns whether there are any. */
function checkApplicationOptions(given: ChaosOptions): boolean {
  const names = (Object.keys(APPLICATION_OPTIONS) as (keyof ChaosApplicationOptions)[]).filter((name) =>
    isGiven(given[name]),
  );
  for (const name of names) {
    const [value, expected] = [given[name], APPLICATION_OPTIONS[name]];
    const type = value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value;
    if (!expected.includes(type)) throw new RangeError(`${name} has the type ${type}; expected ${expected}`);
    if (value === '' && name !== 'key' && name !== 'message') throw new RangeError(`${name} is empty`);
    if (given.program?.length) continue;
    if (!PLUGIN_OPTIONS.includes(name)) throw new RangeError(`${name} needs a program to test`);
    if (!mayHavePlugins(given)) throw new RangeError(`${name} needs a program or a plugin to test`);
  }
  for (const [one, other] of EXCLUSIVE.map((list) => list.filter((name) => isGiven(given[name]))))
    if (other !== undefined) throw new RangeError(`${one} and ${other} cannot be combined`);
  if (given.job !== undefined && given.queue === undefined) throw new RangeError('job needs the name of its queue too');
  return names.length > 0;
}

function checkScenarios(scenarios: readonly string[], given: ChaosOptions): void {
  const ofProgram: readonly string[] = [...LINK_SCENARIOS, ...PROGRAM_SCENARIOS];
  const known = [...CHAOS_SCENARIOS, ...ofProgram, 'kill-plugin'];
  if (scenarios.length === 0 || scenarios.some((name) => !known.includes(name)))
    throw new RangeError(
      `scenario is "${scenarios}"; expected one or more of ${known.join(', ')}, or rolling-restart alone`,
    );
  const needing = scenarios.find((name) => ofProgram.includes(name));
  if (needing && !given.program?.length)
    throw new RangeError(`the scenario ${needing} needs a program to test; kill-plugin kills the processes of plugins`);
  if (scenarios.includes('kill-plugin') && !mayHavePlugins(given))
    throw new RangeError('the scenario kill-plugin needs a plugin to test');
  if (process.platform === 'win32' && scenarios.includes('kill-plugin'))
    throw new RangeError('kill-plugin does not work on Windows; choose other scenarios, or use WSL');
  if (process.platform === 'win32' && scenarios.some((name) => name === 'sigterm' || name === 'pause-program'))
    throw new RangeError('Windows has no signals for sigterm and pause-program; choose other scenarios, or use WSL');
}
