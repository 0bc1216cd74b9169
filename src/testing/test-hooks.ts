/** Module hooks for a plugin's tests: those of plugins, and `callboard/testing` even where the package is not installed. */
import type { ResolveHookSync } from 'node:module';
import { resolve as resolveForPlugin } from '../plugins/worker/module-hooks.ts';

export { load } from '../plugins/worker/module-hooks.ts';

const TESTING_URL = new URL(`./index${import.meta.url.slice(-3)}`, import.meta.url).href;

export const resolve: ResolveHookSync = (specifier, context, next) =>
  specifier === 'callboard/testing'
    ? { url: TESTING_URL, shortCircuit: true }
    : resolveForPlugin(specifier, context, next);
