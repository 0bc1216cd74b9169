/** Lists the system's processes, to find those that the run's program and nodes have started. Windows has no such list. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';

export interface ListedProcess {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  readonly command: string;
}

type Filter = (process: Omit<ListedProcess, 'command'>) => boolean;

/** A process can end at any moment, and other systems have no /proc. */
export function attempt<Value>(read: () => Value): Value | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

function listInProc(isWanted: Filter): ListedProcess[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      const read = (name: string): string => attempt(() => readFileSync(`/proc/${pid}/${name}`, 'latin1')) ?? '';
      const status = read('stat');
      const [, state, parent, group] = status.slice(status.lastIndexOf(')')).split(' ');
      const ids = { pid: Number(pid), parent: Number(parent), group: Number(group) };
      return isWanted(ids) && state !== 'Z' ? { ...ids, command: read('cmdline').replaceAll('\0', ' ') } : [];
    });
}

function listInPs(isWanted: Filter): ListedProcess[] {
  const table = execFileSync('ps', ['-A', '-ww', '-o', 'pid=,ppid=,pgid=,args='], { encoding: 'utf8' });
  return [...table.matchAll(/^ *(\d+) +(\d+) +(\d+) +(.*)$/gm)]
    .map(([, pid, parent, group, command = '']) => ({
      pid: Number(pid),
      parent: Number(parent),
      group: Number(group),
      command,
    }))
    .filter(isWanted);
}

export const listProcesses = (isWanted: Filter): ListedProcess[] =>
  process.platform === 'linux' ? listInProc(isWanted) : listInPs(isWanted);
