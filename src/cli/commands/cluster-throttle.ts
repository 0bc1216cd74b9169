/** `callboard cluster throttle`: shows and sets the rate at which partitions move. */
import type { Command } from 'commander';
import type { MoveThrottle } from '../../model/metadata/throttles.ts';
import { BYTE_UNITS, parseWithUnit, showBytes } from '../../model/units.ts';
import { clientAction } from '../client-action.ts';
import { type CommandContext, command } from '../command.ts';
import { usage } from '../exit.ts';
import { table } from '../output.ts';
import { parseCount } from '../parse.ts';

export function throttleCommand(context: CommandContext): Command {
  const self = command('throttle', 'Show or set how fast each node may send and receive the partitions that move.', [
    'callboard cluster throttle 50MiB',
    'callboard cluster throttle 10MiB --node 4',
    'callboard cluster throttle off',
  ])
    .argument('[rate]', 'a size per second, such as 50MiB; 0 pauses the copies, and "off" removes the limit')
    .option('--node <id>', 'change only this node; without it, the rate replaces those of all nodes');
  return clientAction(context, self, (text: string | undefined, options: { node?: string }) => {
    const only = options.node === undefined ? undefined : parseCount(options.node, 1, 'node id');
    if (text === undefined && only !== undefined)
      throw usage('--node needs a rate', 'Give a size such as 50MiB, or "off".');
    const rate = text === undefined ? undefined : parseRate(text);
    return async (client, limits) => {
      const admin = client.admin();
      const list = async () => (await admin.describeCluster(limits)).throttles ?? [];
      if (rate !== undefined) await admin.throttleMoves(rate, { ...(only && { node: only }), ...limits });
      if (rate !== undefined && only === undefined)
        for (const { node } of await list()) if (node) await admin.throttleMoves(null, { node, ...limits });
      const throttles = await list();
      return [{ throttles }, throttlesText(throttles)];
    };
  });
}

function parseRate(text: string): number | null {
  if (text.toLowerCase() === 'off') return null;
  const rate = parseWithUnit(text.replace(/\/s$/i, ''), BYTE_UNITS);
  if (rate === undefined || rate < 0)
    throw usage(
      `"${text}" is not a valid rate`,
      'Give a size per second with its unit, such as 500KiB or 50MB, or "off".',
    );
  return rate;
}

export function throttlesText(throttles: readonly MoveThrottle[]): string {
  if (throttles.length === 0) return 'Moves are not throttled.';
  const show = (rate: number | undefined): string => (rate === undefined ? '-' : `${showBytes(rate)}/s`);
  const rows = throttles.map(({ node, send, receive }) => ({
    node: String(node ?? 'default'),
    send: show(send),
    receive: show(receive),
  }));
  return `Moves are throttled:\n${table(rows)}`;
}
