/** Finds the bindings that match a message, for each exchange type. */

import type { Principal } from '../../model/access/access.ts';
import type { RecordHeader } from '../../records/record.ts';
import { type ExchangeArguments, HASH_TYPE, matchModeOf } from './arguments.ts';
import { consistentHashMatcher, weightOf } from './consistent-hash.ts';
import { tableOf } from './properties.ts';
import { decodeTable, type Field, fingerprint } from './table.ts';

export interface Binding {
  readonly source: string;
  readonly destinationType: 'queue' | 'exchange';
  readonly destination: string;
  readonly routingKey: string;
  readonly args: Uint8Array;
  /** The recorded user. It is not part of the binding's identity. */
  runAs?: Principal;
}

export interface Matcher {
  add(binding: Binding): void;
  /** Takes the object that was added. */
  delete(binding: Binding): void;
  /** May report a binding more than once. */
  match(keys: readonly string[], headers: readonly RecordHeader[], found: (binding: Binding) => void): void;
}

/** Equal for bindings that differ only in the order of their arguments. */
export function bindingId({ source, destinationType, destination, routingKey, args }: Binding): string {
  const entries = [...decodeTable(args)].map(([name, field]) => [name, fingerprint(field)]).sort();
  return JSON.stringify([source, destinationType, destination, routingKey, entries]);
}

/** Throws unless an exchange of this type can use the binding. */
export function checkBinding(type: string, { routingKey, args }: Binding): void {
  if (type === 'headers') matchModeOf(args);
  else if (type === HASH_TYPE) weightOf(routingKey);
}

export function createMatcher(type: string, args: ExchangeArguments = {}): Matcher {
  if (type === HASH_TYPE) return consistentHashMatcher<Binding>(args);
  if (type === 'direct') return directMatcher();
  if (type === 'topic') return topicMatcher();
  return type === 'headers' ? headersMatcher() : fanoutMatcher();
}

function fanoutMatcher(): Matcher {
  const bindings = new Set<Binding>();
  return {
    add: (binding) => bindings.add(binding),
    delete: (binding) => bindings.delete(binding),
    match: (_keys, _headers, found) => bindings.forEach(found),
  };
}

function directMatcher(): Matcher {
  const byKey = new Map<string, Set<Binding>>();
  return {
    add: (binding) => byKey.set(binding.routingKey, (byKey.get(binding.routingKey) ?? new Set<Binding>()).add(binding)),
    delete(binding) {
      const bindings = byKey.get(binding.routingKey);
      if (bindings?.delete(binding) && bindings.size === 0) byKey.delete(binding.routingKey);
    },
    match(keys, _headers, found) {
      for (const key of keys) byKey.get(key)?.forEach(found);
    },
  };
}

interface TrieNode {
  readonly word: string;
  readonly parent: TrieNode | null;
  readonly children: Map<string, TrieNode>;
  readonly bindings: Set<Binding>;
}

const trieNode = (word = '', parent: TrieNode | null = null): TrieNode => ({
  word,
  parent,
  children: new Map(),
  bindings: new Set(),
});

/** A trie that has each binding at the end of each of its paths. */
function trieOf(pathsOf: (binding: Binding) => string[][]): Omit<Matcher, 'match'> & { readonly root: TrieNode } {
  const root = trieNode();
  const nodeOf = (path: readonly string[]): TrieNode =>
    path.reduce((parent, word) => {
      const child = parent.children.get(word) ?? trieNode(word, parent);
      parent.children.set(word, child);
      return child;
    }, root);
  return {
    root,
    add(binding) {
      for (const path of pathsOf(binding)) nodeOf(path).bindings.add(binding);
    },
    delete(binding) {
      for (const path of pathsOf(binding)) {
        let node = nodeOf(path);
        node.bindings.delete(binding);
        for (; node.parent !== null && node.bindings.size + node.children.size === 0; node = node.parent)
          node.parent.children.delete(node.word);
      }
    },
  };
}

/** Without a field, the condition is that the header is present. A byte array equals the string of the same bytes. */
const conditionOf = (name: string, field?: Field): string =>
  [name.length, ':', name, field && fingerprint(field.type === 'x' ? { ...field, type: 'S' } : field)].join('');

/** A message matches if it meets every condition of one path. */
function conditionPaths({ args }: Binding): string[][] {
  const mode = matchModeOf(args);
  const conditions = [...decodeTable(args)]
    .filter(([name]) => (mode.endsWith('-with-x') ? name !== 'x-match' : !name.startsWith('x-')))
    .map(([name, field]) => conditionOf(name, field.type === 'V' ? undefined : field));
  return mode.startsWith('any') ? conditions.map((condition) => [condition]) : [conditions.sort()];
}

/** Visits only the nodes whose conditions the message meets. */
function headersMatcher(): Matcher {
  const { root, ...changes } = trieOf(conditionPaths);
  return {
    ...changes,
    match(_keys, headers, found) {
      const met = new Set<string>();
      for (const [name, field] of tableOf(headers)) met.add(conditionOf(name)).add(conditionOf(name, field));
      const reached = [root];
      for (const { bindings, children } of reached) {
        bindings.forEach(found);
        for (const condition of children.size < met.size ? children.keys() : met) {
          const child = children.get(condition);
          if (child !== undefined && met.has(condition)) reached.push(child);
        }
      }
    },
  };
}

/** The trie nodes that a binding to an exchange of this type is charged for. */
export const trieNodesOf = (type: string, binding: Binding): number =>
  Math.max(binding.routingKey.split('.').length, type === 'headers' ? conditionPaths(binding).flat().length : 0);

const wordsOf = (key: string): string[] => (key === '' ? [] : key.split('.'));

/** Adds a node, and the `#` nodes below it, which also match zero words. */
function enter(nodes: Set<TrieNode>, first: TrieNode | undefined): void {
  for (let node = first; node !== undefined && !nodes.has(node); node = node.children.get('#')) nodes.add(node);
}

/** Follows all paths of a trie at once, so that patterns with many `#` cause no backtracking. */
function topicMatcher(): Matcher {
  const { root, ...changes } = trieOf(({ routingKey }) => [wordsOf(routingKey)]);
  return {
    ...changes,
    match(keys, _headers, found) {
      for (const key of keys) {
        let nodes = new Set<TrieNode>();
        enter(nodes, root);
        for (const word of wordsOf(key)) {
          const next = new Set<TrieNode>();
          for (const node of nodes) {
            if (node.word === '#') enter(next, node);
            enter(next, node.children.get(word));
            enter(next, node.children.get('*'));
          }
          nodes = next;
        }
        for (const { bindings } of nodes) bindings.forEach(found);
      }
    },
  };
}
