/**
 * Module hooks for plugin code. They compile TypeScript on every supported Node version, and resolve
 * `callboard/plugin` even where the package is not installed beside the plugin.
 */
import { existsSync, readFileSync } from 'node:fs';
import { createRequire, type LoadHookSync, type ResolveHookSync } from 'node:module';

const API_URL = new URL(`../index${import.meta.url.slice(-3)}`, import.meta.url).href;

/** TypeScript imports `./lib.ts` as `./lib.js` under `module: nodenext`, and as `./lib` for a bundler. */
function sourceOf(specifier: string, parent = ''): string {
  if (!/^\.\.?\//.test(specifier) || !/^file:.*\.m?ts$/.test(parent)) return specifier;
  const candidates = /\.m?js$/.test(specifier)
    ? [specifier, specifier.replace(/js$/, 'ts')]
    : [`${specifier}.ts`, `${specifier}/index.ts`];
  return candidates.find((candidate) => existsSync(new URL(candidate, parent))) ?? specifier;
}

export const resolve: ResolveHookSync = (specifier, context, next) =>
  specifier === 'callboard/plugin'
    ? { url: API_URL, shortCircuit: true }
    : next(sourceOf(specifier, context.parentURL), context);

export const load: LoadHookSync = (url, context, next) => {
  if (!/^file:.*\.m?ts$/.test(url)) return next(url, context);
  const { transform }: typeof import('sucrase') = createRequire(import.meta.url)('sucrase');
  const source = readFileSync(new URL(url), 'utf8');
  const { code } = transform(source, { transforms: ['typescript'], disableESTransforms: true, filePath: url });
  return { format: 'module', source: code, shortCircuit: true };
};
