/** `callboard connector replay` and `set-aside`. */

import type { Command } from 'commander';
import { printable } from '../../base/printable.ts';
import { replayConnector } from '../../client/connector-replay.ts';
import { namesOfConnector, type SetAsideResult } from '../../model/components/connectors.ts';
import { clientAction } from '../client-action.ts';
import { type CommandContext, command } from '../command.ts';
import { EXIT, usage } from '../exit.ts';
import { operationAction } from '../operation-action.ts';
import { parseCount } from '../parse.ts';
import { parsePosition, showResolvedTime } from '../position.ts';

export function replayCommand(context: CommandContext): Command {
  const self = command('replay', "Write a connector's topics to its target again.", [
    'callboard connector replay orders-db --from beginning --dry-run',
    'callboard connector replay crm --from 2h --topic signups',
  ])
    .argument('<name>', "the connector's name")
    .requiredOption('--from <position>', 'beginning, an age such as 2h, or a time such as 2027-01-04T09:00Z')
    .option('--topic <name>', 'replay only this topic');
  return operationAction(context, self, (name: string, { from: given, topic }: { from: string; topic?: string }) => {
    const from = parsePosition(given, Date.now());
    if (from !== 'begin' && (typeof from === 'string' || !('timestamp' in from)))
      throw usage(`--from is "${printable(given)}"; expected beginning, an age such as 2h, or a time`);
    showResolvedTime(context.console, from);
    return async (client, run) => ({
      result: { name },
      done: `Moved ${name} back.`,
      planned: `Would move ${name} back.`,
      impact: await replayConnector(client, name, { from, topic }, run),
    });
  });
}

interface SetAsideFlags {
  readonly topic?: string;
  readonly partition?: string;
  readonly dryRun?: boolean;
}

export function setAsideCommand(context: CommandContext): Command {
  const self = command('set-aside', 'Find the message that blocks each failing partition, and make it a dead letter.', [
    'callboard connector set-aside crm --dry-run',
    'callboard connector set-aside crm --topic signups --partition 2',
  ])
    .argument('<name>', "the connector's name")
    .option('--topic <name>', 'only the partitions of this topic')
    .option('--partition <number>', 'only this partition')
    .option('--dry-run', 'list the failing partitions, and change nothing');
  return clientAction(context, self, (name: string, { partition, dryRun = false, ...flags }: SetAsideFlags) => {
    const selection = {
      ...(flags.topic !== undefined && { topic: flags.topic }),
      ...(partition !== undefined && { partition: parseCount(partition, 0, 'partition') }),
      dryRun,
    };
    return async (client, limits) => {
      const results = await client.admin().setAsideBlockers(name, { ...selection, ...limits });
      if (!dryRun && results.some(({ outcome }) => outcome === 'blocked')) context.setExitCode(EXIT.refused);
      return [results, setAsideText(name, results, dryRun)];
    };
  });
}

function setAsideText(name: string, results: readonly SetAsideResult[], dryRun: boolean): string {
  if (results.length === 0) return `No message blocks ${name} there.`;
  const lines = results.map(({ topic, partition, offset, error, outcome }) => {
    const [place, reason] = [`${topic}/${partition}`, printable(error)];
    if (outcome === 'set aside') return `Set offset ${offset} of ${place} aside: ${reason}`;
    if (outcome === 'not failing') return `${place} does not fail at the moment, so nothing was set aside.`;
    return dryRun
      ? `Would search ${place} from offset ${offset}: ${reason}`
      : `${place} is still blocked, and no single message is at fault: ${reason}`;
  });
  const hasLetters = results.some(({ outcome }) => outcome === 'set aside');
  const next = `Once the cause is fixed: callboard dlq redrive ${namesOfConnector(name).group} --all`;
  return [
    ...lines,
    ...(hasLetters ? [next] : []),
    ...(dryRun ? ['Nothing was changed: this was a dry run.'] : []),
  ].join('\n');
}
