/** `callboard group pause`, `resume` and `limit`. */
import type { Command } from 'commander';
import type { GroupLimits } from '../../client/index.ts';
import { BYTE_UNITS, NO_UNITS, parseQuantity, type Units } from '../../model/units.ts';
import { type CommandContext, command } from '../command.ts';
import { usage } from '../exit.ts';
import { type AdminWork, adminAction } from './admin-action.ts';

export function groupLimitCommands(context: CommandContext): Command[] {
  const pause = command('pause', "Stop delivery to a group's native consumers.", ['callboard group pause billing']);
  const resume = command('resume', 'Resume a paused group.', ['callboard group resume billing']);
  const limit = command('limit', "Show or set the rate limits of a group's native consumers.", [
    'callboard group limit billing --messages 100 --bytes 2MiB',
    'callboard group limit billing --messages none',
  ])
    .option('--messages <rate>', 'messages per second for the whole group, or none')
    .option('--bytes <rate>', 'bytes per second for the whole group, or none');
  return [
    adminAction(context, pause, (group: string) => change(group, { paused: true })),
    adminAction(context, resume, (group: string) => change(group, { paused: false })),
    adminAction(context, limit, (group: string, { messages, bytes }: { messages?: string; bytes?: string }) =>
      change(group, {
        ...(messages !== undefined && { messagesPerSecondMax: parseRate(messages, NO_UNITS) }),
        ...(bytes !== undefined && { bytesPerSecondMax: parseRate(bytes, BYTE_UNITS) }),
      }),
    ),
  ].map((self) => self.argument('<group>'));
}

function parseRate(text: string, units: Units): number {
  const rate = text === 'none' ? -1 : (parseQuantity(text, units) ?? 0);
  if (rate > 0 || rate === -1) return rate;
  throw usage(`"${text}" is not a valid rate`, 'Give a whole number above 0, or none.');
}

const showRate = (rate: number): string => (rate < 0 ? 'unlimited' : String(rate));

const change =
  (group: string, given: Partial<GroupLimits>): AdminWork =>
  async (admin, bounds) => {
    const limits = await admin.limitGroup(group, given, bounds);
    const rates = `${showRate(limits.messagesPerSecondMax)} messages/s, ${showRate(limits.bytesPerSecondMax)} bytes/s`;
    return [{ group, ...limits }, `${group}: ${limits.paused ? 'paused' : 'not paused'}, ${rates}`];
  };
