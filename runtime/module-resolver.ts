/**
 * Finds the project's own files faster than Node does: it knows that a relative name below their root is a file that is there.
 * Node asks the disk five times for each of some hundred files, in each thread, which was a quarter of a start.
 */
import * as module from 'node:module';

/** `.ts` in a clone, `.js` in a build. */
const ENDING = import.meta.url.slice(-3);
const FORMAT = ENDING === '.ts' ? 'module-typescript' : 'module';
const ROOT = import.meta.url.slice(0, -'runtime/module-resolver.ts'.length);
const PACKAGES = `${ROOT}node_modules/`;

/** For the imports of this thread from now on. Without effect on a Node that is too old for it, which runs no broker. */
export function findNearbyFaster(): void {
  // By its namespace, since Node 20 has no such name to import.
  module.registerHooks?.({
    resolve: (specifier, context, next) => {
      const url = nearby(specifier, context.parentURL);
      return url === null ? next(specifier, context) : { url, format: FORMAT, shortCircuit: true };
    },
  });
}

/** @returns null for what Node has to find: packages, its own modules, and what they import. */
export function nearby(specifier: string, from: string | undefined): string | null {
  if (!specifier.startsWith('.') || !specifier.endsWith(ENDING)) return null;
  if (from === undefined || !from.startsWith(ROOT) || from.startsWith(PACKAGES)) return null;
  return new URL(specifier, from).href;
}
