/**
 * Module hooks for plugin code. They compile TypeScript on every supported Node version, and resolve
 * `callboard/plugin` even where the package is not installed beside the plugin.
 */
import { readFileSync } from 'node:fs';
import { createRequire, type LoadHookSync, type ResolveHookSync } from 'node:module';

const API_URL = new URL(`../index${import.meta.url.slice(-3)}`, import.meta.url).href;

export const resolve: ResolveHookSync = (specifier, context, next) =>
  specifier === 'callboard/plugin' ? { url: API_URL, shortCircuit: true } : next(specifier, context);

export const load: LoadHookSync = (url, context, next) => {
  if (!/^file:.*\.m?ts$/.test(url)) return next(url, context);
  const { transform }: typeof import('sucrase') = createRequire(import.meta.url)('sucrase');
  const source = readFileSync(new URL(url), 'utf8');
  const { code } = transform(source, { transforms: ['typescript'], disableESTransforms: true, filePath: url });
  return { format: 'module', source: code, shortCircuit: true };
};
