/** A node's copy of the schema registry, with its queries. Error codes are those of Confluent's REST API. */
import type { DocumentWrite, MetadataDocument } from '../model/metadata/documents.ts';
import {
  type CompatibilityLevel,
  type Schema,
  type SchemaBinding,
  type SchemaDocuments,
  type SubjectVersion,
  schemaDocumentKey,
  sourceOf,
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
export const formatOf = async ({ schemaType }: Pick<Schema, 'schemaType'>): Promise<SchemaFormat> =>
  (await formats[schemaType]()).format;

export type TypedSource = SchemaSource & Pick<Schema, 'schemaType'>;

export const sourceChars = ({ text, references }: SchemaSource): number =>
  references.reduce((sum, reference) => sum + reference.text.length, text.length);

const DOCUMENT_OVERHEAD_CHARS = 100;

type Kind = keyof SchemaDocuments;
export type SubjectsVersion = SubjectVersion & { readonly subject: string };

/** A response to `readDocuments`. */
export interface RegistryUpdate {
  readonly version: number;
  readonly documents: readonly MetadataDocument[];
  /** Present if `documents` has only those that changed. */
  readonly deleted?: readonly string[] | undefined;
}

export function splitKey(key: string): [kind: Kind, name: string] {
  const slash = key.indexOf('/');
  return [key.slice(0, slash) as Kind, key.slice(slash + 1)];
}

const LINKS = {
  toId: (id: number) => `id ${id}`,
  toVersion: (subject: string, version: number) => `version ${version} ${subject}`,
  toSubject: (subject: string) => `subject ${subject}`,
};

/** What a document points at. */
function linksOf(kind: Kind, value: unknown): string[] {
  if (kind === 'subject') return (value as SubjectVersion[]).map(({ id }) => LINKS.toId(id));
  if (kind === 'schema') return (value as Schema).references.map((one) => LINKS.toVersion(one.subject, one.version));
  return kind === 'topic'
    ? [...(value as SchemaBinding).key, ...(value as SchemaBinding).value].map(LINKS.toSubject)
    : [];
}

export class Registry {
  #documents = new Map<Kind, Map<string, { readonly value: unknown; readonly chars: number }>>();
  /** The names of the documents that have each link. */
  #linked = new Map<string, Set<string>>();
  #shows: (subject: string, version: number) => boolean = () => true;
  /** The version of the documents' namespace. */
  version = 0;
  /** The version of `lastId`, which guards every change. It is lower if a mirror of 0.5.0 has copied a binding since. */
  guardVersion = 0;
  /** Total length of the documents. */
  chars = 0;

  /** A view for reading, in which the other versions do not exist. */
  showing(shows: (subject: string, version: number) => boolean): Registry {
    const view = new Registry();
    view.#documents = this.#documents;
    view.#linked = this.#linked;
    view.#shows = shows;
    return view;
  }

  /** Takes time in proportion to the update. One that is outdated is ignored. */
  apply({ version, documents, deleted }: RegistryUpdate): void {
    if (version <= this.version) return;
    this.version = version;
    if (deleted === undefined) {
      this.#documents.clear();
      this.#linked.clear();
      this.chars = 0;
      this.guardVersion = 0;
    }
    for (const key of deleted ?? []) this.#remove(...splitKey(key));
    for (const { key, json, version: written } of documents) {
      const [kind, name] = splitKey(key);
      if (kind === 'lastId') this.guardVersion = written;
      this.#remove(kind, name);
      const document = { value: JSON.parse(json), chars: DOCUMENT_OVERHEAD_CHARS + key.length + json.length };
      this.#documents.set(kind, (this.#documents.get(kind) ?? new Map()).set(name, document));
      this.chars += document.chars;
      for (const link of linksOf(kind, document.value))
        this.#linked.set(link, (this.#linked.get(link) ?? new Set()).add(name));
    }
  }

  #remove(kind: Kind, name: string): void {
    const document = this.#documents.get(kind)?.get(name);
    if (document === undefined) return;
    this.#documents.get(kind)?.delete(name);
    this.chars -= document.chars;
    for (const link of linksOf(kind, document.value)) {
      const names = this.#linked.get(link);
      if (names?.delete(name) && names.size === 0) this.#linked.delete(link);
    }
  }

  get<K extends Kind>(kind: K, name: string | number): SchemaDocuments[K] | undefined {
    return this.#documents.get(kind)?.get(String(name))?.value as SchemaDocuments[K] | undefined;
  }

  names(kind: Kind): string[] {
    return [...(this.#documents.get(kind)?.keys() ?? [])];
  }

  count(kind: Kind): number {
    return this.#documents.get(kind)?.size ?? 0;
  }

  get lastId(): number {
    return this.get('lastId', '') ?? 0;
  }

  schema(id: number): Schema {
    const schema = this.get('schema', id);
    if (schema === undefined) throw new RegistryError('schemaNotFound', `Schema ${id} not found`);
    return schema;
  }

  /** Oldest first; empty for an unknown subject. */
  history(subject: string, withDeleted = false): SubjectVersion[] {
    return (
      this.get('subject', subject)?.filter(
        ({ deleted, version }) => (withDeleted || !deleted) && this.#shows(subject, version),
      ) ?? []
    );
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

  allVersions(withDeleted = false): SubjectsVersion[] {
    return this.#versionsOf(this.#documents.get('subject')?.keys() ?? [], withDeleted);
  }

  /** The versions that have this schema. */
  usesOf(id: number, withDeleted = false): SubjectsVersion[] {
    return this.#versionsOf(this.#linked.get(LINKS.toId(id)) ?? [], withDeleted).filter((one) => one.id === id);
  }

  #versionsOf(subjects: Iterable<string>, withDeleted: boolean): SubjectsVersion[] {
    return [...subjects]
      .sort()
      .flatMap((subject) => this.history(subject, withDeleted).map((one) => ({ subject, ...one })));
  }

  /** Ids of the schemas that reference a version. */
  referencedBy(subject: string, version: number, withDeleted = false): number[] {
    const ids = [...(this.#linked.get(LINKS.toVersion(subject, version)) ?? [])].map(Number);
    return ids.filter((id) => this.usesOf(id, withDeleted).length > 0);
  }

  topicsBoundTo(subject: string): string[] {
    return [...(this.#linked.get(LINKS.toSubject(subject)) ?? [])];
  }

  compatibility(subject: string): CompatibilityLevel {
    return this.get('compatibility', subject) ?? this.get('compatibility', '') ?? 'BACKWARD';
  }

  source(schema: Schema): TypedSource {
    return sourceOf(schema, ({ subject, version }) => this.schema(this.find(subject, version, true).id));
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
