/** JSON Schema. */
import { isUtf8 } from 'node:buffer';
import { JSON_DEPTH_MAX, nestsTooDeep, parseExact, stringifyExact } from '../../base/json.ts';
import { describeProblem, type SchemaFormat } from './format.ts';
import { compareJsonSchemas } from './json-compatibility.ts';
import { inPlace, LISTS, linkJsonSchema, MAPS, type Node, SINGLES } from './json-schema.ts';
import { compileValidator } from './json-validator.ts';

/** Refuses a schema that refers to itself without descending into the value, because validation would never end. */
function refuseEndlessLoop(root: Node): void {
  const finished = new Map<Node, boolean>();
  const reachable = new Set([root]);
  const visit = (node: Node): void => {
    if (finished.get(node) === false) throw new Error('a reference leads back to itself for the same value');
    if (typeof node === 'boolean' || finished.has(node)) return;
    finished.set(node, false);
    for (const part of inPlace(node)) visit(part);
    finished.set(node, true);
    const members = [...SINGLES, ...LISTS].flatMap((key) => node[key] ?? []);
    for (const member of members.concat(MAPS.flatMap((key) => [...(node[key]?.values() ?? [])]))) reachable.add(member);
  };
  for (const node of reachable) visit(node);
}

export const format: SchemaFormat = {
  check(source) {
    const root = linkJsonSchema(source);
    refuseEndlessLoop(root);
    compileValidator(root);
  },
  canonical: ({ text }) => stringifyExact(parseExact(text), true),
  compile(source) {
    const validate = compileValidator(linkJsonSchema(source));
    return (payload) => {
      if (!isUtf8(payload)) return 'not valid JSON: the text is not UTF-8';
      try {
        return validate(payload.toString());
      } catch (error) {
        if (error instanceof RangeError) return 'the value nests too deeply';
        if (!(error instanceof SyntaxError)) return 'the validator failed on this value';
        // The parser's message can quote the payload, which must stay out of the node's log.
        return `not valid JSON${/ at position \d+/.exec((error as Error).message)?.[0] ?? ''}`;
      }
    };
  },
  decode(_source, payload) {
    const text = payload.toString();
    if (nestsTooDeep(text)) throw new Error(`it nests more than ${JSON_DEPTH_MAX} levels deep`);
    return parseExact(text);
  },
  layout: () => ({ format: 'JSON', types: [], roots: [] }),
  incompatibilities: (reader, writer) =>
    compareJsonSchemas(linkJsonSchema(reader), linkJsonSchema(writer)).map(({ path, text }) =>
      describeProblem(path, text),
    ),
};
