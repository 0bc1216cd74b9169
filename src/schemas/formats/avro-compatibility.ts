/** Decides whether Avro's schema resolution succeeds for everything that a writer can produce. */
import { type AvroRecord, type AvroType, isValidDefault, nameOf } from './avro-schema.ts';
import { type Problem, Proof, problem, within } from './proof.ts';

/** By the writer's type. */
const PROMOTIONS: Readonly<Record<string, readonly string[]>> = {
  int: ['long', 'float', 'double'],
  long: ['float', 'double'],
  float: ['double'],
  string: ['bytes'],
  bytes: ['string'],
};

const unqualified = (name: string): string => name.slice(name.lastIndexOf('.') + 1);

/** Looks only at the kind and the name. Named types match by their unqualified names, or by an alias of the reader. */
function matches(reader: AvroType, writer: AvroType): boolean {
  if (reader.kind !== writer.kind) return PROMOTIONS[writer.kind]?.includes(reader.kind) ?? false;
  if (!('name' in reader)) return true;
  return unqualified(reader.name) === unqualified(nameOf(writer)) || reader.aliases.includes(nameOf(writer));
}

export function compareAvro(reader: AvroType, writer: AvroType, proof = new Proof()): readonly Problem[] {
  if (writer.kind === 'union') return writer.branches.flatMap((branch) => compareAvro(reader, branch, proof));
  const candidates = (reader.kind === 'union' ? reader.branches : [reader]).filter((one) => matches(one, writer));
  const results = candidates.map((one) => proof.examine([one, writer], () => compareContents(one, writer, proof)));
  const best = results.find((problems) => problems.length === 0) ?? results[0];
  return best ?? problem(`${nameOf(reader)} cannot read ${nameOf(writer)}`);
}

function compareContents(reader: AvroType, writer: AvroType, proof: Proof): readonly Problem[] {
  if ('items' in reader && 'items' in writer) return compareAvro(reader.items, writer.items, proof);
  if (reader.kind === 'record' && writer.kind === 'record') return compareFields(reader, writer, proof);
  if (reader.kind === 'fixed' && writer.kind === 'fixed' && reader.size !== writer.size)
    return problem(`${reader.name} has ${reader.size} bytes, not ${writer.size}`);
  if (reader.kind !== 'enum' || writer.kind !== 'enum' || reader.default !== undefined) return [];
  const known = new Set(reader.symbols);
  const missing = writer.symbols.find((symbol) => !known.has(symbol));
  return missing === undefined ? [] : problem(`${reader.name} lacks the symbol ${missing} and has no default`);
}

function compareFields(reader: AvroRecord, writer: AvroRecord, proof: Proof): Problem[] {
  const written = new Map(writer.fields.map((field) => [field.name, field]));
  return reader.fields.flatMap((field) => {
    const sources = [...new Set([field.name, ...field.aliases])].flatMap((name) => written.get(name) ?? []);
    const [source] = sources;
    const name = `${unqualified(reader.name)}.${field.name}`;
    if (sources.length > 1) return within(name, problem('matches several fields through its aliases'));
    if (source !== undefined) return within(field.name, compareAvro(field.type, source.type, proof));
    if (field.default === undefined) return problem(`${name} has no default, but is missing`);
    return isValidDefault(field.type, field.default)
      ? []
      : problem(`the default of ${name} is not a valid ${nameOf(field.type)}, but the field is missing`);
  });
}
