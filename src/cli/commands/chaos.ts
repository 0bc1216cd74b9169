/** `callboard chaos`: runs the chaos harness and reports the outcome as text, JSON, HTML and an exit code. */

import { access, constants, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Command } from 'commander';
import { shellWord } from '../../base/printable.ts';
import {
  CHAOS_SCENARIOS,
  type ChaosOptions,
  type ChaosScenario,
  LINK_SCENARIOS,
  PROGRAM_SCENARIOS,
} from '../../model/operations/chaos.ts';
import { chaosHtml } from '../chaos-html.ts';
import { chaosText } from '../chaos-report.ts';
import { type CommandContext, collect, command, globalsOf, print } from '../command.ts';
import { EXIT, usage } from '../exit.ts';
import { parseCount, parseDuration, parsePair } from '../parse.ts';
import { flagsOf, withSettings } from './start.ts';

const EXIT_CODES = { passed: EXIT.ok, failed: EXIT.failed, none: EXIT.noVerdict };

/** These flags have the names and values of their options. */
const PASSED_ON = [
  'message',
  'samples',
  'key',
  'queue',
  'job',
  'exchange',
  'mqttName',
  'results',
  'outputTopic',
  'check',
  'producer',
  'setup',
  'defaultPorts',
  'apply',
  'app',
] as const;

interface Flags
  extends Record<'scenario' | 'duration' | 'nodes' | 'rate' | 'topic' | 'maxUnavailable' | 'maxWait' | 'html', string>,
    Pick<ChaosOptions, (typeof PASSED_ON)[number]> {
  readonly keepNode?: string;
  readonly seed?: string;
  readonly ports?: string;
  readonly exactlyOnce?: true;
  readonly ordered?: true;
  readonly waitReady?: true;
  readonly pause?: string;
  readonly copies?: string;
  readonly restart?: true;
  readonly header?: readonly string[];
  readonly env?: readonly string[];
}

/** Adds the flags of `start`, without listing them in the help. */
function withNodeFlags(target: Command, { dependencies }: CommandContext): Command {
  for (const option of withSettings(command('start', '', []), dependencies).options) {
    const isSetting = dependencies.settings.some(({ flag }) => flag === option.long);
    if (isSetting) target.addOption(option.hideHelp());
  }
  return target
    .option('--config <file>', 'YAML settings file for the nodes')
    .option('--apply <file>', 'a file for "callboard apply", such as that of production, with its accounts and apps')
    .option('--app <name>', 'the app of that file to which the keyed actors of --plugins belong')
    .option('--ports <first-last>', 'the range of ports that the run may use, such as 20000-20099')
    .addHelpText('after', '\nThe flags of "callboard start", such as --plugins and --shards, apply to every node.');
}

function withApplicationFlags(target: Command): Command {
  const repeated = (value: string, before: readonly string[] = []): readonly string[] => collect(value, before);
  return target
    .optionsGroup(
      'Your application (with any of these, the default faults hit it and its connections, at 50 messages/s):',
    )
    .option('--message <template>', 'the value of each message, with {{id}} or {{uuid}} for its id')
    .option('--samples <file>', 'such templates, one on each line or as a JSON array')
    .option('--key <template>', 'the key or AMQP routing key of each message')
    .option('-H, --header <name=template>', 'a header of each message (repeatable)', repeated)
    .option('--queue <name>', "send to the program's queue, job queue or AMQP queue")
    .option('--job <name>', 'send jobs with this name to --queue')
    .option('--exchange <name>', "send to the program's AMQP exchange")
    .option('--mqtt-name <template>', 'send to this MQTT topic name')
    .option('--results <command>', "a shell command that prints the ids in the application's database")
    .option('--output-topic <name>', 'the topic to which the program or plugin writes its results')
    .option(
      '--check <command>',
      "a shell command that checks the application's own rule at the end; it must exit with 0",
    )
    .option('--producer', 'check that the broker has each message for which the program prints "sent ID"')
    .option('--copies <count>', 'how many copies of the program run (default: 1)')
    .option('--restart', 'start the program again if it exits, as a supervisor would')
    .option('--setup <command>', 'a shell command that runs once before the program')
    .option(
      '--env <name=template>',
      'a variable for the program, such as RABBIT_URL={{AMQP_URL}} (repeatable)',
      repeated,
    )
    .option('--default-ports', 'serve the program at the usual ports, such as 9092, 1883 and 5672');
}

function parsePorts(text: string): [number, number] {
  const [, first, last] = /^(\d+)-(\d+)$/.exec(text) ?? [];
  if (first === undefined)
    throw usage(`--ports is "${text}"; expected the first and the last port, such as 20000-20099`);
  return [Number(first), Number(last)];
}

/** Leaves out the defaults that depend on other options. */
function optionsOf(flags: Flags, self: Command): ChaosOptions {
  const isGiven = (name: keyof Flags): boolean => self.getOptionValueSource(name) === 'cli';
  const pairs = (texts: readonly string[], what: string): Record<string, string> => {
    const all = Object.fromEntries(texts.map((text) => parsePair(text, what)));
    if (Object.keys(all).length < texts.length) throw usage(`a ${what} is given twice`);
    return all;
  };
  return {
    ...Object.fromEntries(PASSED_ON.filter(isGiven).map((name) => [name, flags[name]])),
    durationMs: parseDuration(flags.duration),
    nodes: parseCount(flags.nodes, 3, 'node count'),
    unavailableMsMax: parseDuration(flags.maxUnavailable),
    waitsForReady: flags.waitReady === true,
    exactlyOnce: flags.exactlyOnce === true,
    ...(isGiven('scenario') && {
      scenarios: (flags.scenario.toLowerCase().match(/[^\s,]+/g) ?? []) as ChaosScenario[],
    }),
    ...(isGiven('rate') && { rate: parseCount(flags.rate, 1, 'rate') }),
    ...(isGiven('topic') && { topic: flags.topic }),
    ...(isGiven('maxWait') && { waitMsMax: parseDuration(flags.maxWait) }),
    ...(flags.ordered && { ordered: true }),
    ...(flags.restart && { restarts: true }),
    ...(flags.header && { headers: pairs(flags.header, 'header') }),
    ...(flags.env && { env: pairs(flags.env, 'variable') }),
    ...(flags.pause !== undefined && { pauseMs: parseDuration(flags.pause) }),
    ...(flags.copies !== undefined && { copies: parseCount(flags.copies, 1, 'number of copies') }),
    ...(flags.keepNode !== undefined && { keptNode: parseCount(flags.keepNode, 1, 'node') }),
    ...(flags.ports !== undefined && { ports: parsePorts(flags.ports) }),
    ...(flags.seed !== undefined && { seed: parseCount(flags.seed, 0, 'seed') }),
  };
}

/** The command line with the run's seed. Reports are passed around, so it leaves out secret settings. */
function repeatCommand(self: Command, program: readonly string[], seed: number): string {
  const words = self.options.flatMap((option) => {
    const name = option.attributeName();
    const value: unknown = self.getOptionValue(name);
    if (self.getOptionValueSource(name) !== 'cli' || name === 'seed' || option.negate !== (value === false)) return [];
    if (typeof value === 'boolean') return `${option.long}`;
    return [value]
      .flat()
      .map((one) => `${option.long}=${shellWord(/(password|secret|token)$/i.test(name) ? '***' : String(one))}`);
  });
  const line = [
    'callboard chaos',
    `--seed=${seed}`,
    ...words,
    ...(program.length > 0 ? ['--', ...program.map(shellWord)] : []),
  ];
  return line.join(' ');
}

export function chaosCommand(context: CommandContext): Command {
  const chaos = command('chaos', 'Start a local cluster, inject faults, and check that no message is lost.', [
    'callboard chaos --scenario kill-leader,partition,pause,slow-disk --duration 60s',
    `callboard chaos --queue orders --message '{"id":{{id}}}' --results 'psql -c "table orders"' -- npm start`,
    'callboard chaos --seed 7 -- node my-consumer.js',
    'callboard chaos --scenario rolling-restart -- node my-worker.js',
    'callboard chaos --plugins ./count.ts --shards 2 -- node my-consumer.js',
    `callboard chaos --plugins ./orders.ts --topic orders --key 'order-{{id}}' --output-topic order-events`,
  ]);
  withNodeFlags(chaos, context)
    .argument(
      '[program...]',
      'the program to test, unless a plugin is the application; without --results or --output-topic, it prints "processed ID" or "sent ID" for each message',
    )
    .option(
      '--scenario <names>',
      `comma-separated faults to inject in turn, or rolling-restart; with a plugin also kill-plugin, and with a program ${[...LINK_SCENARIOS, ...PROGRAM_SCENARIOS].join(', ')}`,
      CHAOS_SCENARIOS.join(),
    )
    .option('--keep-node <id>', 'a node that rolling-restart leaves running')
    .option('--duration <time>', 'how long to inject faults; each scenario runs at least once', '60s')
    .option('--seed <number>', 'repeats the fault schedule of an earlier run (default: random)')
    .option('--nodes <count>', 'cluster size', '3')
    .option('--rate <count>', 'messages per second', '200')
    .option('--topic <name>', 'the topic that carries the load', 'chaos')
    .option('--max-unavailable <time>', 'fail if an acknowledgement takes longer', '15s')
    .option('--max-wait <time>', 'end without a verdict if undelivered messages make no progress for this long', '90s')
    .option('--wait-ready', 'start the load once the program has printed "ready"')
    .option('--exactly-once', 'fail if the consumer processes a message twice')
    .option('--ordered', 'fail if the program processes a partition out of order')
    .option('--pause <time>', "how long pause-program lasts, instead of outlasting the program's lease or session")
    .option('--html <file>', 'where to write the report', 'chaos-report.html');
  return withApplicationFlags(chaos).action(async (program: string[], flags: Flags, self: Command) => {
    const { json } = globalsOf(self, context);
    const options: ChaosOptions = {
      ...optionsOf(flags, self),
      ...flagsOf(self, context.dependencies),
      ...(program.length > 0 && { program }),
      onProgress: (line) => json || context.console.errors.write(`${line}\n`),
      signal: context.signal,
      onInterrupted: (partial) => json || context.console.errors.write(`${chaosText(partial)}\n`),
    };
    await access(dirname(flags.html), constants.W_OK).catch((error: Error) => {
      throw usage(`cannot write --html ${flags.html}: ${error.message}`);
    });
    const report = await context.dependencies.runChaos(options).catch((error: unknown) => {
      throw error instanceof RangeError ? usage(error.message) : error;
    });
    const repeat = repeatCommand(self, program, report.seed);
    print(context, json, { ...report, repeat }, () => chaosText(report, { repeat, html: flags.html }));
    await writeFile(flags.html, chaosHtml(report, repeat));
    context.setExitCode(EXIT_CODES[report.verdict]);
  });
}
