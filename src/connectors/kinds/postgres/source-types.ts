/** What a value's schema says beyond its JSON: that a number is a date, or that bytes are a decimal. */
import type { Layout } from '../../../records/values/layout.ts';
import type { Members } from './json-text.ts';

/** An array has the type of its items. */
export interface SourceType {
  /** An Avro logical type, or the name of a Kafka Connect schema. */
  readonly name?: string | undefined;
  readonly scale?: number | undefined;
  field?(name: string): SourceType;
}

/** The members of an object, and its type. */
export interface Fields {
  readonly members: Members;
  readonly type: SourceType;
}

export const UNTYPED: SourceType = {};

export const fieldTypeOf = (type: SourceType, name: string): SourceType => type.field?.(name) ?? UNTYPED;

/** Schemas may be recursive, so a field's type is found when it is first needed. */
function lazily(find: (name: string) => SourceType): (name: string) => SourceType {
  const found = new Map<string, SourceType>();
  return (name) => found.get(name) ?? (found.set(name, find(name)).get(name) as SourceType);
}

export function typeOfLayout(layout: Layout, index = -1): SourceType {
  const type = layout.types[index];
  if (type === undefined) return UNTYPED;
  if (type.kind === 'array') return typeOfLayout(layout, type.items);
  if (type.kind === 'map') return { field: lazily(() => typeOfLayout(layout, type.items)) };
  if (type.kind === 'record')
    return { field: lazily((name) => typeOfLayout(layout, type.fields.find((field) => field.name === name)?.type)) };
  if (type.kind !== 'union') return ('logical' in type && type.logical) || UNTYPED;
  const branches = type.branches.filter((branch) => layout.types[branch]?.kind !== 'null');
  return branches.length === 1 ? typeOfLayout(layout, branches[0]) : UNTYPED;
}

/** As Kafka Connect's JSON converter writes it. It comes with the message, so any part may be something else. */
interface ConnectSchema {
  readonly name?: unknown;
  readonly items?: ConnectSchema;
  readonly fields?: unknown;
  readonly parameters?: { readonly scale?: unknown };
}

export function typeOfConnectSchema(schema: ConnectSchema | null | undefined): SourceType {
  const { name, fields, parameters } = schema?.items ?? schema ?? {};
  return {
    name: typeof name === 'string' ? name : undefined,
    scale: typeof parameters?.scale === 'object' ? undefined : Number(parameters?.scale),
    field: lazily((wanted) =>
      Array.isArray(fields) ? typeOfConnectSchema(fields.find((one) => one?.field === wanted)) : UNTYPED,
    ),
  };
}
