/** One version of the schema registry, with its queries. Error codes are those of Confluent's REST API. */
import type { DocumentWrite, MetadataDocument } from '../model/metadata/documents.ts';
import {
  type CompatibilityLevel,
  type Schema,
  type SchemaDocuments,
  type SubjectVersion,
  schemaDocumentKey,
} from '../model/metadata/schemas.ts';
import type { SchemaFormat, SchemaSource } from './formats/format.ts';

const ERROR_CODES = {
  subjectNotFound: 40401,
  versionNotFound: 40402,
  schemaNotFound: 40403,
  subjectSoftDeleted: 40404,
  subjectNotSoftDeleted: 40405,
  versionSoftDeleted: 40406,
  versionNotSoftDeleted: 40407,
  compatibilityNotConfigured: 40408,

  incompatible: 409,
  invalidSchema: 42201,
  invalidVersion: 42202,
  invalidCompatibility: 42203,
  notPermitted: 42205,
  referenced: 42206,
  invalidSubject: 42208,
  storeFailed: 50001,
};

export class RegistryError extends Error {
  readonly errorCode: number;
  readonly statusCode: number;

  constructor(kind: keyof typeof ERROR_CODES, message: string) {
    super(message);
    this.errorCode = ERROR_CODES[kind];
    this.statusCode = Number(String(this.errorCode).slice(0, 3));
  }
}

const formats = {
  AVRO: () => import('./formats/avro.ts'),
  JSON: () => import('./formats/json.ts'),
  PROTOBUF: () => import('./formats/protobuf.ts'),
};
export const formatOf = async ({ schemaType }: Schema): Promise<SchemaFormat> => (await formats[schemaType]()).format;

const DOCUMENT_OVERHEAD_CHARS = 100;

type Kind = keyof SchemaDocuments;

export class Registry {
  readonly #values: ReadonlyMap<string, unknown>;
  /** The version of the documents' namespace. */
  readonly version: number;
  /** Total length of the documents. */
  readonly chars: number;

  constructor(documents: readonly MetadataDocument[] = [], version = 0) {
    this.#values = new Map(documents.map(({ key, json }) => [key, JSON.parse(json)]));
    this.version = version;
    this.chars = documents.reduce((sum, { key, json }) => sum + DOCUMENT_OVERHEAD_CHARS + key.length + json.length, 0);
  }

  has(key: string): boolean {
    return this.#values.has(key);
  }

  get<K extends Kind>(kind: K, name: string | number): SchemaDocuments[K] | undefined {
    return this.#values.get(schemaDocumentKey(kind, name)) as SchemaDocuments[K] | undefined;
  }

  entries<K extends Kind>(kind: K): [name: string, value: SchemaDocuments[K]][] {
    const prefix = schemaDocumentKey(kind, '');
    const found = [...this.#values].filter(([key]) => key.startsWith(prefix));
    return found.map(([key, value]) => [key.slice(prefix.length), value as SchemaDocuments[K]]);
  }

  schema(id: number): Schema {
    const schema = this.get('schema', id);
    if (schema === undefined) throw new RegistryError('schemaNotFound', `Schema ${id} not found`);
    return schema;
  }

  /** Oldest first; empty for an unknown subject. */
  history(subject: string, withDeleted = false): SubjectVersion[] {
    return this.get('subject', subject)?.filter(({ deleted }) => withDeleted || !deleted) ?? [];
  }

  /** Like {@link history}, but the subject must exist. */
  versions(subject: string, withDeleted = false): SubjectVersion[] {
    const versions = this.history(subject, withDeleted);
    if (versions.length === 0) throw new RegistryError('subjectNotFound', `Subject '${subject}' not found.`);
    return versions;
  }

  find(subject: string, version: string | number, withDeleted = false): SubjectVersion {
    if (!/^(latest|-1|[1-9]\d{0,8})$/.test(String(version)))
      throw new RegistryError('invalidVersion', `version is '${version}'; expected a positive integer or "latest"`);
    const versions = this.versions(subject, withDeleted);
    const found = Number(version) > 0 ? versions.find((one) => one.version === Number(version)) : versions.at(-1);
    if (found === undefined) throw new RegistryError('versionNotFound', `Version ${version} not found.`);
    return found;
  }

  allVersions(withDeleted = false): (SubjectVersion & { readonly subject: string })[] {
    const subjects = this.entries('subject').map(([subject]) => subject);
    return subjects.sort().flatMap((subject) => this.history(subject, withDeleted).map((one) => ({ subject, ...one })));
  }

  /** Ids of the schemas that reference a version. */
  referencedBy(subject: string, version: number, withDeleted = false): number[] {
    const ids = new Set(this.allVersions(withDeleted).map(({ id }) => id));
    return [...ids].filter((id) =>
      this.schema(id).references.some((one) => one.subject === subject && one.version === version),
    );
  }

  topicsBoundTo(subject: string): string[] {
    return this.entries('topic').flatMap(([topic, { key, value }]) =>
      [...key, ...value].includes(subject) ? topic : [],
    );
  }

  compatibility(subject: string): CompatibilityLevel {
    return this.get('compatibility', subject) ?? this.get('compatibility', '') ?? 'BACKWARD';
  }

  source(schema: Schema): SchemaSource {
    const texts = new Map<string, string>();
    const visit = ({ references }: Schema): void => {
      for (const { name, subject, version } of references) {
        if (texts.has(name)) continue;
        const referenced = this.schema(this.find(subject, version, true).id);
        visit(referenced);
        texts.set(name, referenced.schema);
      }
    };
    visit(schema);
    return { text: schema.schema, references: [...texts].map(([name, text]) => ({ name, text })) };
  }
}

/** A null value deletes the document. */
export const documentWrite = <K extends Kind>(
  kind: K,
  name: string | number,
  value: SchemaDocuments[K] | null,
): DocumentWrite => ({
  key: schemaDocumentKey(kind, name),
  json: value === null ? null : JSON.stringify(value),
});
