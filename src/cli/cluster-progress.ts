/** Waits for a change of the cluster to complete, and shows its progress. The controller carries on if the CLI exits. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import type { Admin } from '../client/admin.ts';
import type { ClusterStatus, MoveStatus } from '../requests/calls/cluster.ts';
import { type RequestLimits, withTimedClient, withTimeout } from './client.ts';
import { type CommandContext, printResult } from './command.ts';
import { CommandError, EXIT } from './exit.ts';
import { bar, Progress, table } from './output.ts';

const POLL_MS = 250;
/** Interval between progress lines if standard error is not a terminal. */
const REPORT_MS = 5_000;

export const STARTED = 'Started; "callboard cluster status" shows the progress.';
export const NO_WAIT = ['--no-wait', 'return once the controller has accepted the change'] as const;

export interface ClusterOperation {
  start(admin: Admin, limits: RequestLimits): Promise<unknown>;
  /** Describes the remaining work; null once there is none. */
  pending(status: ClusterStatus): string | null;
  /** Returns the final message. */
  finish(admin: Admin, limits: RequestLimits): string | Promise<string>;
}

export const withWait = (command: Command): Command => withTimeout(command).option(...NO_WAIT);

export function runOperation(invoked: Command, context: CommandContext, operation: ClusterOperation): Promise<void> {
  return withTimedClient(invoked, context, async (client, limits) => {
    const admin = client.admin();
    const { wait } = invoked.opts<{ wait: boolean }>();
    await operation.start(admin, limits);
    if (wait) await follow(context, () => admin.describeCluster(limits), operation.pending);
    const message = wait ? await operation.finish(admin, limits) : STARTED;
    printResult(context, invoked, { completed: wait, message }, () => message);
  });
}

export async function follow(
  { console: { errors }, signal }: CommandContext,
  describe: () => Promise<ClusterStatus>,
  pending: ClusterOperation['pending'],
): Promise<void> {
  let line = 'starting';
  const progress = new Progress(errors, () => line, REPORT_MS);
  try {
    for (; ; await sleep(POLL_MS, undefined, { signal })) {
      const status = await describe();
      const work = pending(status);
      if (work === null) return;
      const down = status.nodes.filter(({ reachable }) => !reachable).map(({ node }) => node);
      line = down.length === 0 ? work : `${work}; unreachable nodes: ${down.join(', ')}`;
      if (status.throttles) line += '; throttled, see "callboard cluster throttle"';
    }
  } catch (error) {
    throw signal.aborted
      ? new CommandError(EXIT.interrupted, 'interrupted', 'The change continues in the cluster.')
      : error;
  } finally {
    progress.end();
  }
}

export function pendingMoves(moves: readonly MoveStatus[], total: number): string | null {
  const left = moves.reduce((sum, { copied }) => sum + 1 - copied, 0);
  return moves.length === 0 ? null : `${bar(Math.max(0, total - left), total)}, partitions left: ${moves.length}`;
}

export const movesTable = (moves: readonly MoveStatus[]): string =>
  table(
    moves.map(({ topic, partition, from, to, phase, copied }) => ({
      topic: topic || '(state log)',
      partition,
      from: from.join(),
      to: to.join(),
      state: phase === 'copying' || phase === 'joint' ? bar(copied, 1) : phase,
    })),
  );
