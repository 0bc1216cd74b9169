/** Loads a CommonJS package on first use, in a way that can be retried. */
import { createRequire } from 'node:module';

const require = createRequire(import.meta.url);

/**
 * Finds the package now, and returns a function that loads it. Node 24 and earlier take a package.json that they cannot
 * open for missing, and remember that. A first lookup without free file descriptors would therefore fail for good.
 */
export function lazyPackage<Exports>(name: string): () => Exports {
  const path = require.resolve(name);
  return () => require(path);
}
