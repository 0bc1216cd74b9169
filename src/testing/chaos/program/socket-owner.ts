/** Finds out from Linux's /proc which copy of the program has opened a loopback connection. */

import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { attempt, listProcesses } from '../process-list.ts';

function inodeOf(fromPort: number, toPort: number): string | undefined {
  const [from, to] = [fromPort, toPort].map((port) => port.toString(16).toUpperCase().padStart(4, '0'));
  const row = new RegExp(`^ *\\d+: \\w+:${from} \\w+:${to}(?: +\\S+){6} +([1-9]\\d*)`, 'm');
  const inTable = (name: string) => attempt(() => row.exec(readFileSync(`/proc/net/${name}`, 'latin1'))?.[1]);
  return inTable('tcp') ?? inTable('tcp6');
}

/** Returns the one of the process groups that has the connection, if any. */
export function groupOfConnection(fromPort: number, toPort: number, groups: readonly number[]): number | undefined {
  const inode = inodeOf(fromPort, toPort);
  if (inode === undefined) return undefined;
  const hasSocket = (pid: number): boolean =>
    (attempt(() => readdirSync(`/proc/${pid}/fd`)) ?? []).some(
      (fd) => attempt(() => readlinkSync(`/proc/${pid}/fd/${fd}`)) === `socket:[${inode}]`,
    );
  const members = () => listProcesses(({ group }) => groups.includes(group));
  return groups.find(hasSocket) ?? members().find(({ pid }) => hasSocket(pid))?.group;
}
