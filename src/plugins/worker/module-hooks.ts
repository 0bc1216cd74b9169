/**
 * Module hooks for plugin code. They compile TypeScript on every supported Node version, and resolve
 * `callboard/plugin` even where the package is not installed beside the plugin.
 */

import { existsSync, readFileSync } from 'node:fs';
import { createRequire, type LoadHookSync, type ResolveHookSync } from 'node:module';
import { decodeTextFile, lineAt, NOT_UTF8, UNDECODED } from '../../model/text-file.ts';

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

/** Strings are matched too, so that the `//` of a URL starts no comment. */
const STRING_OR_COMMENT = /'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*"|`(?:\\.|[^`\\])*`|\/\/[^\r\n]*|\/\*.*?\*\//gs;

function readSource(url: string): string {
  const source = decodeTextFile(readFileSync(new URL(url)));
  if (!UNDECODED.test(source)) return source;
  const code = source.replace(STRING_OR_COMMENT, (part) => (part[0] === '/' ? ' '.repeat(part.length) : part));
  const at = code.search(UNDECODED);
  if (at >= 0) throw new SyntaxError(`line ${lineAt(source, at)} of ${url} ${NOT_UTF8}`);
  return source;
}

export const load: LoadHookSync = (url, context, next) => {
  // Node reads JavaScript itself, and would replace invalid bytes without a sign.
  if (/^file:(?!.*\/node_modules\/).*\.[cm]?js$/.test(url)) readSource(url);
  if (!/^file:.*\.m?ts$/.test(url)) return next(url, context);
  const { transform }: typeof import('sucrase') = createRequire(import.meta.url)('sucrase');
  const source = readSource(url);
  const { code } = transform(source, { transforms: ['typescript'], disableESTransforms: true, filePath: url });
  return { format: 'module', source: code, shortCircuit: true };
};
