/** Lists and parses the project's source files for the style, architecture and docs tests. */
import { readdirSync, readFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { join } from 'node:path';
import { type Node, parse } from 'acorn';

export const root = join(import.meta.dirname, '..', '..');

/** Folders with dependencies or generated files. */
const FOREIGN = new Set(['node_modules', 'dist', 'data']);

/** Lists non-hidden paths under `folder` recursively, relative to the root. Folder paths end in a slash. */
export function tree(folder = ''): string[] {
  const paths: string[] = [];
  for (const entry of readdirSync(join(root, folder), { withFileTypes: true })) {
    if (entry.name.startsWith('.') || FOREIGN.has(entry.name)) continue;
    const path = folder + entry.name;
    if (entry.isDirectory()) paths.push(`${path}/`, ...tree(`${path}/`));
    else paths.push(path);
  }
  return paths.sort();
}

export interface Source {
  readonly path: string;
  readonly text: string;
}

/** Every TypeScript and JavaScript file of the project. */
export function sources(): Source[] {
  return tree()
    .filter((path) => /\.(ts|mts|js|mjs)$/.test(path))
    .map((path) => ({ path, text: readFileSync(join(root, path), 'utf8') }));
}

export interface Import {
  readonly specifier: string;
  readonly line: number;
}

const IMPORTS = [
  /^\s*(?:import|export)\s(?:[^'"();]*\sfrom\s+)?'([^']+)'/gm,
  /\bimport\(\s*'([^']+)'/g,
  /\bnew URL\(\s*'(\.[^']+)',\s*import\.meta\.url/g,
  /\bimport\.meta\.resolve\(\s*'([^']+)'/g,
];

/** Finds a file's imports, including type imports and modules loaded by URL, but not examples in comments. */
export function importsOf({ text }: Source): Import[] {
  const code = text.replace(/^\s*(\/\*|\*|\/\/).*$/gm, '');
  const found: Import[] = [];
  for (const pattern of IMPORTS) {
    for (const match of code.matchAll(pattern)) {
      const upTo = code.slice(0, match.index + match[0].length);
      found.push({ specifier: match[1] ?? '', line: upTo.split('\n').length });
    }
  }
  return found.sort((a, b) => a.line - b.line);
}

export interface Tree {
  readonly program: Node;
}

/** Parses a file. Types are replaced by spaces, so positions match the original text. */
export function parseSource({ path, text }: Source): Tree {
  const script = path.endsWith('ts') ? withoutTypes(path, text) : text;
  const program = parse(script, {
    ecmaVersion: 'latest',
    sourceType: 'module',
    allowHashBang: true,
    locations: true,
  });
  return { program };
}

function withoutTypes(path: string, text: string): string {
  try {
    return stripTypeScriptTypes(text);
  } catch (error) {
    throw new Error(`${path} is not TypeScript that Node can run`, { cause: error });
  }
}

/** An AST node whose fields can be read without narrowing its type. */
export type Shape = Node & Readonly<Record<string, unknown>>;

/** Calls `visit` for every node below and including `node`, parents first. */
export function walk(node: unknown, visit: (node: Shape) => void): void {
  if (Array.isArray(node)) {
    for (const one of node) walk(one, visit);
  } else if (isNode(node)) {
    visit(node);
    for (const [name, value] of Object.entries(node)) if (name !== 'loc') walk(value, visit);
  }
}

function isNode(value: unknown): value is Shape {
  return typeof value === 'object' && value !== null && 'type' in value && typeof value.type === 'string';
}

export const lineOf = (node: Node): number => node.loc?.start.line ?? 0;
