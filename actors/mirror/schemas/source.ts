/** Reads the source's schema registry through Confluent's REST API. */

import { tryParseJson } from '../../../src/base/json.ts';
import { quoteShort } from '../../../src/base/text.ts';
import {
  COMPATIBILITY_LEVELS,
  type CompatibilityLevel,
  SCHEMA_TYPES,
  type Schema,
} from '../../../src/model/metadata/schemas.ts';
import type { MirrorSpec } from '../../../src/model/mirror/spec.ts';
import { resume } from '../../messaging/continuation.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { type MirrorHost, sourceError } from '../host.ts';

export type RegistryLogin = NonNullable<MirrorSpec['schemas']>;

const isPositive = (value: unknown): value is number => Number.isInteger(value) && (value as number) > 0;
const isText = (value: unknown): value is string => typeof value === 'string';
const isUse = (value: unknown): value is { subject: string } => isText(Object(value).subject);
const isConfig = (value: unknown): value is { compatibilityLevel?: unknown } => typeof value === 'object';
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

const versionsPath = (subject: string): string => `/subjects/${encodeURIComponent(subject)}/versions`;

export class SourceRegistry {
  readonly #host: MirrorHost;
  readonly #login: RegistryLogin;

  constructor(host: MirrorHost, login: RegistryLogin) {
    this.#host = host;
    this.#login = login;
  }

  /** Also those that are soft-deleted. */
  *subjects(): Task<string[]> {
    const subjects = yield* this.#get('/subjects?deleted=true', isListOf(isText));
    if (subjects === null) throw sourceError(`${this.#login.url} is no schema registry: /subjects was not found`);
    return subjects;
  }

  /** Empty if the id is not in use. */
  *subjectsWith(id: number): Task<string[]> {
    const uses = yield* this.#get(`/schemas/ids/${id}/versions?deleted=true`, isListOf(isUse));
    return [...new Set(uses?.map(({ subject }) => subject))];
  }

  /** In ascending order. */
  *versions(subject: string): Task<{ version: number; isDeleted: boolean }[]> {
    const all = (yield* this.#get(`${versionsPath(subject)}?deleted=true`, isListOf(isPositive))) ?? [];
    const live = new Set(all.length > 0 ? yield* this.#get(versionsPath(subject), isListOf(isPositive)) : []);
    return all.sort((one, other) => one - other).map((version) => ({ version, isDeleted: !live.has(version) }));
  }

  *version(subject: string, version: number): Task<{ id: number; schema: Schema } | null> {
    const found = yield* this.#get(`${versionsPath(subject)}/${version}?deleted=true`, isVersion);
    if (found === null) return null;
    const references = (found.references ?? []).map((one) => ({
      name: one.name,
      subject: one.subject,
      version: one.version,
    }));
    return { id: found.id, schema: { schemaType: found.schemaType ?? 'AVRO', schema: found.schema, references } };
  }

  /** The subject's own level, or for the empty name the registry's default if it is not the usual one. */
  *level(subject: string): Task<CompatibilityLevel | undefined> {
    const config = yield* this.#get(subject === '' ? '/config' : `/config/${encodeURIComponent(subject)}`, isConfig);
    const level = COMPATIBILITY_LEVELS.find((known) => known === config?.compatibilityLevel);
    return subject === '' && level === 'BACKWARD' ? undefined : level;
  }

  /** Null for status 404. */
  *#get<T>(path: string, isValid: (value: unknown) => value is T): Task<T | null> {
    const { url, user, password } = this.#login;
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
    const value = tryParseJson(text) ?? null;
    if (isValid(value)) return value;
    throw sourceError(`the schema registry at ${url} sent an unexpected response to ${quoteShort(path)}`);
  }
}
