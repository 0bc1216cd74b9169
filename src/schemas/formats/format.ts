/** What the registry and the validator need from a schema language. */
import type { Layout } from '../../records/values/layout.ts';

export interface SchemaSource {
  readonly text: string;
  /** All direct and indirect references, dependencies first. */
  readonly references: readonly { readonly name: string; readonly text: string }[];
}

/**
 * Returns the first problem, starting with the path of its field, or null if the payload is valid.
 * @param framed the payload followed a Confluent schema id.
 */
export type Validate = (payload: Buffer, framed: boolean) => string | null;

export interface SchemaFormat {
  /** Applies the rules for a new schema. Stored schemas may have been accepted under milder ones. @throws if it is invalid. */
  check(source: SchemaSource): void;
  /** Returns a text that is the same for all spellings of the schema. */
  canonical(source: SchemaSource): string;
  /** @throws if the schema is invalid. */
  compile(source: SchemaSource): Validate;
  /** Converts a payload that followed a schema id to JSON data. @throws if it is invalid. */
  decode(source: SchemaSource, payload: Buffer): unknown;
  /** @throws if the schema is invalid. */
  layout(source: SchemaSource): Layout;
  /** Lists the reasons why `reader` may fail on data written with `writer`. */
  incompatibilities(reader: SchemaSource, writer: SchemaSource): string[];
}

/** Nesting limit of Avro and Protobuf payloads, which are checked recursively. */
export const DEPTH_MAX = 100;

/** Runs a check that keeps `path` current and throws at the first problem. */
export function locateProblem(check: (path: (string | number)[]) => void): string | null {
  const path: (string | number)[] = [];
  try {
    check(path);
    return null;
  } catch (error) {
    return describeProblem(path, (error as Error).message);
  }
}

export const describeProblem = (path: readonly (string | number)[], problem: string): string =>
  path.length === 0 ? problem : `field ${path.join('.')}: ${problem}`;
