/** Lists the system's processes, to find those that the run's program and nodes have started. Windows has no such list. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { attempt } from './program/socket-owner.ts';

export interface ListedProcess {
  readonly pid: number;
  readonly parent: number;
  readonly command: string;
}

type Filter = (process: { readonly parent: number; readonly group: number }) => boolean;

function listInProc(isWanted: Filter): ListedProcess[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      const read = (name: string): string => attempt(() => readFileSync(`/proc/${pid}/${name}`, 'latin1')) ?? '';
      const status = read('stat');
      const [, state, parent, group] = status.slice(status.lastIndexOf(')')).split(' ');
      if (!isWanted({ parent: Number(parent), group: Number(group) }) || state === 'Z') return [];
      return { pid: Number(pid), parent: Number(parent), command: read('cmdline').replaceAll('\0', ' ') };
    });
}

function listInPs(isWanted: Filter): ListedProcess[] {
  const table = execFileSync('ps', ['-A', '-ww', '-o', 'pid=,ppid=,pgid=,args='], { encoding: 'utf8' });
  return [...table.matchAll(/^ *(\d+) +(\d+) +(\d+) +(.*)$/gm)].flatMap(([, pid, parent, group, command = '']) =>
    isWanted({ parent: Number(parent), group: Number(group) })
      ? { pid: Number(pid), parent: Number(parent), command }
      : [],
  );
}

export const listProcesses = (isWanted: Filter): ListedProcess[] =>
  process.platform === 'linux' ? listInProc(isWanted) : listInPs(isWanted);
