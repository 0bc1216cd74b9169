/**
 * Resolves the project's relative imports without touching the disk. Node's resolver makes five system calls per module
 * in each thread, which would take a quarter of the startup time.
 */
import * as module from 'node:module';

/** `.ts` in a clone, `.js` in a build. */
const ENDING = import.meta.url.slice(-3);
const FORMAT = ENDING === '.ts' ? 'module-typescript' : 'module';
const ROOT = import.meta.url.slice(0, -'runtime/module-resolver.ts'.length);
const PACKAGES = `${ROOT}node_modules/`;
/** Time after the latest import at which the compile cache is written. */
const FLUSH_AFTER_MS = 2_000;

/** Installs the resolver for this thread. Does nothing on Node versions without `registerHooks`. */
export function installModuleResolver(): void {
  // A shard is terminated without writing its compile cache. Modules that load on first use would otherwise be compiled
  // after every start, which takes tens of MiB when the sources are TypeScript.
  const flush = setTimeout(() => module.flushCompileCache?.(), FLUSH_AFTER_MS).unref();
  // A named import of `registerHooks` would fail on Node 20.
  module.registerHooks?.({
    resolve: (specifier, context, next) => {
      flush.refresh();
      const url = resolveProjectImport(specifier, context.parentURL);
      return url === null ? next(specifier, context) : { url, format: FORMAT, shortCircuit: true };
    },
  });
}

/** Returns null for imports that Node must resolve: built-ins, packages and anything that a package imports. */
export function resolveProjectImport(specifier: string, from: string | undefined): string | null {
  if (!specifier.startsWith('.') || !specifier.endsWith(ENDING)) return null;
  if (from === undefined || !from.startsWith(ROOT) || from.startsWith(PACKAGES)) return null;
  return new URL(specifier, from).href;
}
