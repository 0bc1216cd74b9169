/** `callboard chaos`: runs the chaos harness and reports the outcome as text, JSON, HTML and an exit code. */
import { access, constants, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Command } from 'commander';
import { CHAOS_SCENARIOS, type ChaosOptions, type ChaosScenario } from '../../model/chaos.ts';
import { chaosHtml, chaosText } from '../chaos-report.ts';
import { type CommandContext, command, globalsOf, print } from '../command.ts';
import { EXIT, usage } from '../exit.ts';
import { parseCount, parseDuration } from '../parse.ts';
import { flagsOf, withSettings } from './start.ts';

const EXIT_CODES = { passed: EXIT.ok, failed: EXIT.failed, none: EXIT.noVerdict };

interface Flags
  extends Record<'scenario' | 'duration' | 'nodes' | 'rate' | 'topic' | 'maxUnavailable' | 'maxWait' | 'html', string> {
  readonly keepNode?: string;
  readonly seed?: string;
  readonly exactlyOnce?: true;
  readonly ordered?: true;
  readonly waitReady?: true;
}

/** Adds the flags of `start`, without listing them in the help. */
function withNodeFlags(target: Command, { dependencies }: CommandContext): Command {
  for (const option of withSettings(command('start', '', []), dependencies).options) {
    const isSetting = dependencies.settings.some(({ flag }) => flag === option.long);
    if (isSetting) target.addOption(option.hideHelp());
  }
  return target
    .option('--config <file>', 'YAML settings file for the nodes')
    .addHelpText('after', '\nThe flags of "callboard start", such as --plugins and --shards, apply to every node.');
}

export function chaosCommand(context: CommandContext): Command {
  const chaos = command('chaos', 'Start a local cluster, inject faults, and check that no message is lost.', [
    'callboard chaos --scenario kill-leader,partition,pause,slow-disk --duration 60s',
    'callboard chaos --seed 7 -- node my-consumer.js',
    'callboard chaos --scenario rolling-restart -- node my-worker.js',
    'callboard chaos --plugins ./count.ts --shards 2 -- node my-consumer.js',
  ]);
  return withNodeFlags(chaos, context)
    .argument(
      '[program...]',
      'a program that uses $CHAOS_TOPIC and prints "processed VALUE" or "sent VALUE" for each message',
    )
    .option(
      '--scenario <names>',
      'comma-separated faults to inject in turn, or rolling-restart',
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
    .option('--html <file>', 'where to write the timeline', 'chaos-report.html')
    .action(async (program: string[], flags: Flags, self: Command) => {
      const { json } = globalsOf(self, context);
      const options: ChaosOptions = {
        scenarios: flags.scenario
          .toLowerCase()
          .split(/[\s,]+/)
          .filter(Boolean) as ChaosScenario[],
        durationMs: parseDuration(flags.duration),
        nodes: parseCount(flags.nodes, 3, 'node count'),
        rate: parseCount(flags.rate, 1, 'rate'),
        topic: flags.topic,
        unavailableMsMax: parseDuration(flags.maxUnavailable),
        waitMsMax: parseDuration(flags.maxWait),
        waitsForReady: flags.waitReady === true,
        ...flagsOf(self, context.dependencies),
        exactlyOnce: flags.exactlyOnce === true,
        ...(flags.ordered && { ordered: true }),
        ...(flags.keepNode !== undefined && { keptNode: parseCount(flags.keepNode, 1, 'node') }),
        ...(flags.seed !== undefined && { seed: parseCount(flags.seed, 0, 'seed') }),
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
      print(context, json, report, () => `${chaosText(report)}\n  timeline     ${flags.html}`);
      await writeFile(flags.html, chaosHtml(report));
      context.setExitCode(EXIT_CODES[report.verdict]);
    });
}
