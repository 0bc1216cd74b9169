/**
 * Gives a program one SIGTERM, whatever wrappers have started it. A signal to the whole process group would arrive twice
 * through a wrapper that forwards it, and a signal to the first process would not pass a shell. So the topmost process
 * gets the signal, and so does each process that a wrapper leaves behind when it ends.
 */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { attempt } from './socket-owner.ts';

interface Member {
  readonly pid: number;
  readonly parent: number;
  readonly command: string;
}

/** These are passed over, because some versions forward the signal and then end at once. */
const PACKAGE_MANAGER = /^(\S*node\s+)?(\S*\/)?(npm|npx|pnpm|yarn)(-cli|-[\d.]+)?(\.[cm]?js)?(\s|$)/;

function membersInProc(group: number): Member[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      const read = (name: string): string => attempt(() => readFileSync(`/proc/${pid}/${name}`, 'latin1')) ?? '';
      const status = read('stat');
      const [, state, parent, itsGroup] = status.slice(status.lastIndexOf(')')).split(' ');
      if (Number(itsGroup) !== group || state === 'Z') return [];
      return { pid: Number(pid), parent: Number(parent), command: read('cmdline').replaceAll('\0', ' ') };
    });
}

function membersInPs(group: number): Member[] {
  const table = execFileSync('ps', ['-A', '-o', 'pid=,ppid=,pgid=,args='], { encoding: 'utf8' });
  return [...table.matchAll(/^ *(\d+) +(\d+) +(\d+) +(.*)$/gm)].flatMap(([, pid, parent, itsGroup, command = '']) =>
    Number(itsGroup) === group ? { pid: Number(pid), parent: Number(parent), command } : [],
  );
}

/** The members that have no parent in the group, with each package manager replaced by its children. */
function topmost(members: readonly Member[]): Member[] {
  const below = (member: Member): Member[] => {
    const children = members.filter(({ parent }) => parent === member.pid);
    return PACKAGE_MANAGER.test(member.command) && children.length > 0 ? children.flatMap(below) : [member];
  };
  return members.filter(({ parent }) => !members.some(({ pid }) => pid === parent)).flatMap(below);
}

/** Returns the function that sends the signals that are due. Call it again and again until the group has ended. */
export function terminator(group: number): () => void {
  const signalled = new Set<number>();
  return () => {
    const members = attempt(() => (process.platform === 'linux' ? membersInProc(group) : membersInPs(group)));
    // Without a list of processes, the whole group gets the signal.
    const targets = members ? topmost(members).map(({ pid }) => pid) : signalled.size === 0 ? [-group] : [];
    for (const pid of targets.filter((one) => !signalled.has(one))) {
      signalled.add(pid);
      attempt(() => process.kill(pid, 'SIGTERM'));
    }
  };
}
