/**
 * Gives a program one SIGTERM, whatever wrappers have started it. A signal to the whole process group would arrive twice
 * through a wrapper that forwards it, and a signal to the first process would not pass a shell. So the topmost process
 * gets the signal, and so does each process that a wrapper leaves behind when it ends.
 */
import { attempt, type ListedProcess, listProcesses } from '../process-list.ts';

/** These are passed over, because some versions forward the signal and then end at once. */
const PACKAGE_MANAGER = /^(\S*node\s+)?(\S*\/)?(npm|npx|pnpm|yarn)(-cli|-[\d.]+)?(\.[cm]?js)?(\s|$)/;

/** The members that have no parent in the group, with each package manager replaced by its children. */
function topmost(members: readonly ListedProcess[]): ListedProcess[] {
  const below = (member: ListedProcess): ListedProcess[] => {
    const children = members.filter(({ parent }) => parent === member.pid);
    return PACKAGE_MANAGER.test(member.command) && children.length > 0 ? children.flatMap(below) : [member];
  };
  return members.filter(({ parent }) => !members.some(({ pid }) => pid === parent)).flatMap(below);
}

/** Returns the function that sends the signals that are due. Call it again and again until the group has ended. */
export function terminator(group: number): () => void {
  const signalled = new Set<number>();
  return () => {
    const members = attempt(() => listProcesses((one) => one.group === group));
    // Without a list of processes, the whole group gets the signal.
    const targets = members ? topmost(members).map(({ pid }) => pid) : signalled.size === 0 ? [-group] : [];
    for (const pid of targets.filter((one) => !signalled.has(one))) {
      signalled.add(pid);
      attempt(() => process.kill(pid, 'SIGTERM'));
    }
  };
}
