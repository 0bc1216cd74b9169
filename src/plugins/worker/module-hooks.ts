/**
 * Module hooks for plugin code. They compile TypeScript on every supported Node version, and resolve
 * `callboard/plugin` even where the package is not installed beside the plugin. They also report the plugin's own files,
 * and can load an earlier state of them. On Node 20, they run in another thread.
 */

import { existsSync, readFileSync } from 'node:fs';
import { createRequire, type LoadHookSync, type ResolveHookSync } from 'node:module';
import type { MessagePort } from 'node:worker_threads';
import { decodeText } from '../../base/text-file.ts';
import type { PluginCode } from '../worker-protocol.ts';

const API_URL = new URL(`../index${import.meta.url.slice(-3)}`, import.meta.url).href;

export interface HookData {
  readonly entry: string;
  readonly pinned: PluginCode | undefined;
  readonly port: MessagePort;
}

/** An entry for a table of {@link PluginCode}. */
export type HookNote = readonly [table: 'modules' | 'imports' | 'paths', key: string, value: unknown];

let data: HookData | undefined;
/** The plugin's file and what it imports, apart from installed packages. */
const own = new Set<string>();

export function initialize(given: HookData): void {
  data = given;
}

const note = (...entry: HookNote): void => data?.port.postMessage(entry);
const isRelative = (specifier: string): boolean => /^\.\.?\//.test(specifier);
export const isPackage = (url: string): boolean => url.includes('/node_modules/');

export function contentOf(url: string): string | null {
  try {
    return readFileSync(new URL(url), 'latin1');
  } catch {
    return null;
  }
}

/** On Node 20, the next hook returns a promise. */
function tap<T>(result: T, use: (value: T) => void): T {
  if (result instanceof Promise) return result.then((value) => tap(value, use)) as T;
  use(result);
  return result;
}

/** TypeScript imports `./lib.ts` as `./lib.js` under `module: nodenext`, and as `./lib` for a bundler. */
function candidatesOf(specifier: string, parent: string): string[] {
  if (!isRelative(specifier) || !/^file:.*\.m?ts$/.test(parent)) return [];
  return /\.m?js$/.test(specifier)
    ? [specifier, specifier.replace(/js$/, 'ts')]
    : [`${specifier}.ts`, `${specifier}/index.ts`];
}

export const resolve: ResolveHookSync = (specifier, context, next) => {
  if (specifier === 'callboard/plugin') return { url: API_URL, shortCircuit: true };
  const { parentURL: parent = '' } = context;
  const candidates = candidatesOf(specifier, parent);
  const source = candidates.find((candidate) => existsSync(new URL(candidate, parent))) ?? specifier;
  const isEntry = specifier === data?.entry;
  if (!isEntry && !own.has(parent)) return next(source, context);
  const isPath = isEntry || isRelative(specifier);
  for (const path of isPath ? [specifier, ...candidates] : []) {
    const { href } = new URL(path, parent);
    note('paths', href, contentOf(href));
  }
  const key = `${parent} ${specifier}`;
  const pinned = data?.pinned?.imports.get(key);
  return tap(pinned === undefined ? next(source, context) : { url: pinned, shortCircuit: true }, ({ url }) => {
    if (!url.startsWith('file:') || (isPackage(url) && !isPath)) return;
    own.add(url);
    note('imports', key, url);
  });
};

const decode = (url: string, bytes = readFileSync(new URL(url))): string => decodeText(bytes, url);

export const load: LoadHookSync = (url, context, next) => {
  const current = own.has(url) ? contentOf(url) : null;
  const pinned = data?.pinned?.modules.get(url);
  const content = pinned?.content ?? current;
  if (content === null) return compile(url, undefined, () => next(url, context));
  note('paths', url, current);
  const source = Buffer.from(content, 'latin1');
  const loadPlain = () =>
    content === current
      ? next(url, context)
      : { format: pinned?.format, source: source.toString(), shortCircuit: true };
  return tap(compile(url, source, loadPlain), ({ format }) => note('modules', url, { content, format }));
};

type Loaded = ReturnType<LoadHookSync>;

function compile(url: string, bytes: Buffer<ArrayBuffer> | undefined, loadPlain: () => Loaded): Loaded {
  // Node reads JavaScript itself, and would replace invalid bytes without a sign.
  if (/^file:(?!.*\/node_modules\/).*\.[cm]?js$/.test(url)) decode(url, bytes);
  if (!/^file:.*\.m?ts$/.test(url)) return loadPlain();
  const { transform }: typeof import('sucrase') = createRequire(import.meta.url)('sucrase');
  const source = decode(url, bytes);
  const { code } = transform(source, { transforms: ['typescript'], disableESTransforms: true, filePath: url });
  return { format: 'module', source: code, shortCircuit: true };
}
