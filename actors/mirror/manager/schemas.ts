/** Copies the subjects of a registry with Confluent's REST API, with the same ids and versions. Nothing is overwritten. */
import type { DocumentWrite } from '../../../src/model/metadata/documents.ts';
import {
  COMPATIBILITY_LEVELS,
  SCHEMA_TYPES,
  SCHEMAS_NAMESPACE,
  type Schema,
  type SchemaDocuments,
  type SubjectVersion,
  schemaDocumentKey,
} from '../../../src/model/metadata/schemas.ts';
import type { MirrorSpec } from '../../../src/model/mirror/spec.ts';
import { quoteShort } from '../../../src/model/text.ts';
import { resume } from '../../messaging/continuation.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost, refusal, sourceError } from '../host.ts';

type Registry = NonNullable<MirrorSpec['schemas']>;

const isPositive = (value: unknown): value is number => Number.isInteger(value) && (value as number) > 0;
const isText = (value: unknown): value is string => typeof value === 'string';
const isListOf =
  <T>(isItem: (value: unknown) => value is T) =>
  (value: unknown): value is T[] =>
    Array.isArray(value) && value.every(isItem);

function isVersion(value: unknown): value is Partial<Schema> & { id: number; schema: string } {
  const { id, schema, schemaType = 'AVRO', references = [] } = Object(value);
  return (
    isPositive(id) &&
    isText(schema) &&
    SCHEMA_TYPES.includes(schemaType) &&
    Array.isArray(references) &&
    references.every((one) => isText(one?.name) && isText(one.subject) && isPositive(one.version))
  );
}

const conflict = (message: string): MirrorError =>
  refusal(message, 'Delete the local subject permanently, or stop copying schemas.');

export class SchemaSync {
  readonly #host: MirrorHost;
  readonly #registry: Registry;
  /** The versions that are known to be equal on both sides, as `version subject`. */
  readonly #copied = new Set<string>();

  constructor(host: MirrorHost, registry: Registry) {
    this.#host = host;
    this.#registry = registry;
  }

  *subjects(): Task<string[]> {
    const subjects = yield* this.#get('/subjects?deleted=true', isListOf(isText));
    if (subjects === null) throw sourceError(`${this.#registry.url} is no schema registry: /subjects was not found`);
    return subjects;
  }

  /** If one subject fails, the others are still copied. */
  *sync(): Task {
    const failures: MirrorError[] = [];
    for (const subject of ['', ...(yield* this.subjects())]) {
      const failure = yield* attempt(subject === '' ? this.#copyLevel('') : this.#copySubject(subject));
      if (failure instanceof MirrorError && failures.push(failure) >= 10) break;
    }
    if (failures[0] !== undefined) throw failures[0];
  }

  /** Null for status 404. */
  *#get<T>(path: string, isValid: (value: unknown) => value is T): Task<T | null> {
    const { url, user, password } = this.#registry;
    const { context, tools } = this.#host;
    const { status, text } = yield* wait<{ status: number; text: string }>((done) =>
      context.when<{ status: number; text: string }>(
        (respond) => tools.get(url.replace(/\/$/, '') + path, user ? `${user}:${password}` : null, respond),
        (response) => resume(() => done(response)),
      ),
    );
    if (status === 404) return null;
    if (status !== 200)
      throw sourceError(`cannot read the schema registry at ${url}: ${status ? `status ${status}` : text}`);
    const value = parseOrNull(text);
    if (isValid(value)) return value;
    throw sourceError(`the schema registry at ${url} sent an unexpected response to ${quoteShort(path)}`);
  }

  #local<K extends keyof SchemaDocuments>(kind: K, name: string | number): SchemaDocuments[K] | undefined {
    const document = this.#host.metadata.documents.get(SCHEMAS_NAMESPACE, schemaDocumentKey(kind, name));
    return document && JSON.parse(document.json);
  }

  *#copySubject(subject: string): Task {
    const path = `/subjects/${encodeURIComponent(subject)}/versions`;
    const all = (yield* this.#get(`${path}?deleted=true`, isListOf(isPositive))) ?? [];
    const live = (yield* this.#get(path, isListOf(isPositive))) ?? [];
    for (const version of all) {
      const known = this.#local('subject', subject)?.find((one) => one.version === version);
      const isDeleted = !live.includes(version);
      if (this.#copied.has(`${version} ${subject}`) && known !== undefined && !!known.deleted === isDeleted) continue;
      const found = yield* this.#get(`${path}/${version}?deleted=true`, isVersion);
      if (found === null) continue;
      const references = (found.references ?? []).map((one) => ({
        name: one.name,
        subject: one.subject,
        version: one.version,
      }));
      const schema = { schemaType: found.schemaType ?? 'AVRO', schema: found.schema, references };
      yield* this.#store(subject, { version, id: found.id, ...(isDeleted && { deleted: true }) }, schema);
      this.#copied.add(`${version} ${subject}`);
    }
    if (live.length > 0) yield* this.#copyLevel(subject);
  }

  *#store(subject: string, entry: SubjectVersion, schema: Schema): Task {
    const { id, version } = entry;
    const history = this.#local('subject', subject) ?? [];
    const [known, stored] = [history.find((one) => one.version === version), this.#local('schema', id)];
    if (
      stored !== undefined &&
      (stored.schema.trim() !== schema.schema.trim() || stored.schemaType !== schema.schemaType)
    )
      throw conflict(`schema id ${id} of subject ${quoteShort(subject)} belongs to another schema here`);
    if (known !== undefined && known.id !== id)
      throw conflict(
        `version ${version} of subject ${quoteShort(subject)} has id ${known.id} here, and ${id} at the source`,
      );
    if (stored !== undefined && known !== undefined && known.deleted === entry.deleted) return;
    const versions = [...history.filter((one) => one !== known), entry].sort(
      (one, other) => one.version - other.version,
    );
    yield* this.#write(id, [
      ...(stored === undefined ? [{ key: schemaDocumentKey('schema', id), json: JSON.stringify(schema) }] : []),
      { key: schemaDocumentKey('subject', subject), json: JSON.stringify(versions) },
    ]);
  }

  /** A level that is set here stays. */
  *#copyLevel(subject: string): Task {
    if (this.#local('compatibility', subject) !== undefined) return;
    const isConfig = (value: unknown): value is { compatibilityLevel?: unknown } => typeof value === 'object';
    const config = yield* this.#get(subject === '' ? '/config' : `/config/${encodeURIComponent(subject)}`, isConfig);
    const level = COMPATIBILITY_LEVELS.find((known) => known === config?.compatibilityLevel);
    if (level !== undefined && (subject !== '' || level !== 'BACKWARD'))
      yield* this.#write(0, [{ key: schemaDocumentKey('compatibility', subject), json: JSON.stringify(level) }]);
  }

  /** Like every change of the registry, it rewrites `lastId` with compare-and-set. */
  #write(id: number, writes: readonly DocumentWrite[]): Task {
    const json = String(Math.max(id, this.#local('lastId', '') ?? 0));
    const ifVersion = this.#host.metadata.documents.version(SCHEMAS_NAMESPACE);
    return this.#host.writeAtomically(
      [{ key: schemaDocumentKey('lastId', ''), json, ifVersion }, ...writes],
      SCHEMAS_NAMESPACE,
    );
  }
}

function parseOrNull(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}
