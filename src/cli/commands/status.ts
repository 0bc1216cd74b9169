/** `callboard status`: prints the node's identity, uptime, shard states, topic counts and disk usage. */

import type { Command } from 'commander';
import { expiresSoon } from '../../model/access/certificates.ts';
import { SLOW_WRITE_MS } from '../../model/limits.ts';
import { formatListener } from '../../model/listeners.ts';
import { describeOutage } from '../../model/metadata/health.ts';
import type { ReplyOf } from '../../requests/request.ts';
import { clientAction } from '../client-action.ts';
import { type CommandContext, command } from '../command.ts';

export function statusCommand(context: CommandContext): Command {
  const self = command('status', 'Show the uptime, shards and storage of a node.', [
    'callboard status',
    'callboard status --server 127.0.0.1:7700 --json',
  ]);
  return clientAction(context, self, () => async (client, limits) => {
    const node = await client.admin().node(limits);
    return [node, statusText(node, Date.now())];
  });
}

export function statusText(node: Omit<ReplyOf<'node'>, 'call'>, now: number): string {
  const { storage, shards } = node;
  const waiting = shards.filter((shard) => shard.state !== 'running');
  const state = waiting.length === 0 ? 'all running' : `${waiting.map((one) => one.shard).join(', ')} restarting`;
  const free = `${gib(storage.freeBytes)} of ${gib(storage.totalBytes)} free`;
  return [
    `node        ${node.node} of cluster ${node.cluster}, Callboard ${node.version}`,
    ...serviceLines(node),
    ...clockLines(node),
    `up          ${duration(now - node.startedAt)}, since ${new Date(node.startedAt).toISOString()}`,
    `shards      ${shards.length}, ${state}`,
    `topics      ${node.topics} with ${node.partitions} partitions`,
    `data        ${storage.folder}`,
    `writes      ${storage.direct ? 'direct, bypassing the page cache' : 'buffered: the file system does not support direct I/O'}`,
    `disk        ${free}${storage.refusingWrites ? '; WRITES ARE REFUSED until disk space is freed' : ''}`,
    ...fsyncLines(storage),
    ...storeLines(node),
    ...(node.listeners ?? []).map(
      (one) => `listener    ${one.error === undefined ? formatListener(one) : `${one.title} IS OFF: ${one.error}`}`,
    ),
    ...(node.certificates ?? []).map(
      ({ setting, expiresAt }) => `certificate ${setting} ${expiryText(expiresAt, now)}`,
    ),
  ].join('\n');
}

function serviceLines({ outage, impaired }: Pick<ReplyOf<'node'>, 'outage' | 'impaired'>): string[] {
  if (outage) return [`service     OUT OF SERVICE (${outage}): ${describeOutage(outage)}; see the node's log`];
  return impaired ? [`service     IMPAIRED (${impaired}): ${describeOutage(impaired)}`] : [];
}

function fsyncLines({ writeMs, stallMs }: ReplyOf<'node'>['storage']): string[] {
  if (stallMs !== undefined)
    return [`fsync       STALLED: the disk has not completed a write for ${duration(stallMs)}`];
  if (writeMs === undefined) return [];
  return [`fsync       ${writeMs} ms${writeMs > SLOW_WRITE_MS ? '; see docs/guides/slow-disks.md' : ' or less'}`];
}

function storeLines({ storeProblem: problem }: Pick<ReplyOf<'node'>, 'storeProblem'>): string[] {
  if (problem === undefined) return [];
  const advice = 'see docs/guides/remote-storage.md#when-something-fails';
  return [`store       FAILING for ${duration(problem.failingMs)}: ${problem.error}; ${advice}`];
}

function clockLines({ clockSkewMs: ms }: Pick<ReplyOf<'node'>, 'clockSkewMs'>): string[] {
  if (ms === undefined) return [];
  const skew = `${duration(Math.abs(ms) + 500)} ${ms > 0 ? 'ahead of' : 'behind'}`;
  return [`clock       SKEWED: the machine's clock is ${skew} the broker's time; see docs/guides/clocks.md`];
}

function expiryText(expiresAt: number, now: number): string {
  const date = new Date(expiresAt).toISOString();
  if (expiresAt <= now) return `HAS EXPIRED at ${date}`;
  return `${expiresSoon(expiresAt - now) ? 'EXPIRES SOON,' : 'expires'} in ${duration(expiresAt - now)}, at ${date}`;
}

const gib = (bytes: number): string => `${(bytes / 1024 ** 3).toFixed(1)} GiB`;

export function duration(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1_000));
  const parts = [Math.floor(seconds / 86_400), Math.floor(seconds / 3_600) % 24, Math.floor(seconds / 60) % 60];
  const [days, hours, minutes] = parts as [number, number, number];
  if (days > 0) return `${days} d ${hours} h`;
  if (hours > 0) return `${hours} h ${minutes} min`;
  return minutes > 0 ? `${minutes} min ${seconds % 60} s` : `${seconds} s`;
}
