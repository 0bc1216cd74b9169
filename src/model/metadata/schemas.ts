/** The documents of the schema registry. Their keys and members are part of the data format. */

export const SCHEMAS_NAMESPACE = 'schemas';
export const SCHEMA_TYPES = ['AVRO', 'JSON', 'PROTOBUF'] as const;
export const COMPATIBILITY_LEVELS = [
  'NONE',
  'BACKWARD',
  'BACKWARD_TRANSITIVE',
  'FORWARD',
  'FORWARD_TRANSITIVE',
  'FULL',
  'FULL_TRANSITIVE',
] as const;
export type CompatibilityLevel = (typeof COMPATIBILITY_LEVELS)[number];

export interface Schema {
  readonly schemaType: (typeof SCHEMA_TYPES)[number];
  readonly schema: string;
  readonly references: readonly { readonly name: string; readonly subject: string; readonly version: number }[];
}

/** A schema's text with all direct and indirect references, dependencies first. */
export function sourceOf(schema: Schema, resolve: (reference: Schema['references'][number]) => Schema) {
  const texts = new Map<string, string>();
  const visit = ({ references }: Schema): void => {
    for (const reference of references) {
      if (texts.has(reference.name)) continue;
      const referenced = resolve(reference);
      visit(referenced);
      texts.set(reference.name, referenced.schema);
    }
  };
  visit(schema);
  const references = [...texts].map(([name, text]) => ({ name, text }));
  return { schemaType: schema.schemaType, text: schema.schema, references };
}

/** A Protobuf schema is either `.proto` text or a FileDescriptorProto in base64. */
export const isSerialized = (text: string): boolean => /^[A-Za-z0-9+/]+=*$/.test(text);

export interface SubjectVersion {
  readonly version: number;
  readonly id: number;
  /** Soft-deleted: hidden from the subject, but still readable by id. */
  readonly deleted?: true;
}

export interface SchemaBinding {
  /** The subjects that values and keys must match. An empty list accepts anything. */
  readonly value: readonly string[];
  readonly key: readonly string[];
  readonly match: 'any' | 'all';
  /** `confluent` payloads start with a schema id. `plain` ones use the latest version. `auto` accepts both. */
  readonly encoding: 'auto' | 'confluent' | 'plain';
  readonly onFailure: 'reject' | 'ignore';
}

/** A document's key is `<kind>/<name>`. */
export interface SchemaDocuments {
  /** By id. */
  schema: Schema;
  subject: readonly SubjectVersion[];
  /** By subject. The empty name holds the default. */
  compatibility: CompatibilityLevel;
  topic: SchemaBinding;
  /** Has the empty name. Every change rewrites it with compare-and-set, which serializes changes across nodes. */
  lastId: number;
}

export const schemaDocumentKey = (kind: keyof SchemaDocuments, name: string | number): string => `${kind}/${name}`;
