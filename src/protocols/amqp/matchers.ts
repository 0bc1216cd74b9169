/** Finds the bindings that match a message, for each exchange type. */

import type { Principal } from '../../model/access.ts';
import type { RecordHeader } from '../../model/record.ts';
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

/** A byte array equals the string of the same bytes. */
const comparable = (field: Field): string => fingerprint(field.type === 'x' ? { ...field, type: 'S' } : field);

function headersMatcher(): Matcher {
  const tests = new Map<Binding, (values: ReadonlyMap<string, string>) => boolean>();
  return {
    add(binding) {
      const mode = matchModeOf(binding.args);
      const quantifier = mode.startsWith('any') ? 'some' : 'every';
      // A void value asks only that the header is present.
      const wanted = [...decodeTable(binding.args)]
        .filter(([name]) => (mode.endsWith('-with-x') ? name !== 'x-match' : !name.startsWith('x-')))
        .map(([name, field]) => ({ name, value: field.type === 'V' ? null : comparable(field) }));
      tests.set(binding, (values) =>
        wanted[quantifier](({ name, value }) => (value === null ? values.has(name) : values.get(name) === value)),
      );
    },
    delete: (binding) => tests.delete(binding),
    match(_keys, headers, found) {
      const values = new Map([...tableOf(headers)].map(([name, field]) => [name, comparable(field)]));
      for (const [binding, test] of tests) if (test(values)) found(binding);
    },
  };
}

interface TrieNode {
  readonly word: string;
  readonly parent: TrieNode | null;
  readonly children: Map<string, TrieNode>;
  readonly bindings: Set<Binding>;
}

const wordsOf = (key: string): string[] => (key === '' ? [] : key.split('.'));

/** Adds a node, and the `#` nodes below it, which also match zero words. */
function enter(nodes: Set<TrieNode>, first: TrieNode | undefined): void {
  for (let node = first; node !== undefined && !nodes.has(node); node = node.children.get('#')) nodes.add(node);
}

/** Follows all paths of a trie at once, so that patterns with many `#` cause no backtracking. */
function topicMatcher(): Matcher {
  const root: TrieNode = { word: '', parent: null, children: new Map(), bindings: new Set() };
  const nodeOf = ({ routingKey }: Binding): TrieNode =>
    wordsOf(routingKey).reduce((parent, word) => {
      const child = parent.children.get(word) ?? { word, parent, children: new Map(), bindings: new Set() };
      parent.children.set(word, child);
      return child;
    }, root);
  return {
    add: (binding) => nodeOf(binding).bindings.add(binding),
    delete(binding) {
      let node = nodeOf(binding);
      node.bindings.delete(binding);
      for (; node.parent !== null && node.bindings.size + node.children.size === 0; node = node.parent)
        node.parent.children.delete(node.word);
    },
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
