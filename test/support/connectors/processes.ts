/** Helpers for the tests of connector processes. */
import { readdirSync, readFileSync } from 'node:fs';

/** The processes of connectors that this one has started. */
export function workers() {
  const tasks = readdirSync('/proc/self/task');
  const text = (path: string) => {
    try {
      return readFileSync(`/proc/${path}`, 'utf8');
    } catch {
      return '';
    }
  };
  const children = tasks.flatMap((task) => text(`self/task/${task}/children`).match(/\d+/g) ?? []);
  return children.filter((pid) => text(`${pid}/cmdline`).includes('worker/main')).map(Number);
}

export const copy = (name: string, more = {}) => ({ [name]: { from: { topic: 'in' }, to: { topic: name }, ...more } });
