/**
 * Copies the subjects of the source's registry, with the same ids and versions.
 *
 * An id never gets another schema here, and no schema is deleted, because copied records may use it. A mirror notes
 * what it has copied of each subject. Only that follows the source's later changes, and whatever was registered or set
 * here stays. A reversal counts everything as copied, because the promoted side had taken over this registry.
 */

import { quoteShort } from '../../../src/base/text.ts';
import type { DocumentWrite } from '../../../src/model/metadata/documents.ts';
import type { CompatibilityLevel, Schema, SubjectVersion } from '../../../src/model/metadata/schemas.ts';
import {
  type CopiedSubject,
  type Mirror,
  mirrorDocumentsUnder,
  mirrorKeys,
  readMirrorDocument,
} from '../../../src/model/mirror/documents.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost, refusal } from '../host.ts';
import { changeRegistry, lastIdOf, localSchemas, localUsesOf, schemaWrite } from './local.ts';
import { type RegistryLogin, SourceRegistry } from './source.ts';

/** What the source has of a subject. The subject with the empty name has only the default level. */
interface Found {
  readonly subject: string;
  readonly versions: readonly SubjectVersion[];
  /** Those that were read, by id. */
  readonly schemas: ReadonlyMap<number, Schema>;
  readonly level: CompatibilityLevel | undefined;
  /** The local versions when the reading began. */
  readonly before: readonly SubjectVersion[] | undefined;
}

interface Update {
  readonly writes: readonly DocumentWrite[];
  readonly copied: CopiedSubject;
  /** What differs, and stays so. */
  readonly notes: readonly string[];
}

const SUBJECTS_AT_ONCE = 4;
const FAILURES_MAX = 10;

/** A problem shows only the message, so that has the remedy too. */
const conflict = (message: string, remedy: string): MirrorError =>
  refusal(
    `${message}; ${remedy}`,
    'Records that were written with the local schema can no longer be decoded after that.',
  );

const nameOf = (subject: string): string => (subject === '' ? 'the registry' : `subject ${quoteShort(subject)}`);
const isEqual = (one: unknown, other: unknown): boolean => JSON.stringify(one) === JSON.stringify(other);

export class SchemaCopy {
  readonly source: SourceRegistry;
  readonly #host: MirrorHost;
  readonly #mirror: Mirror;

  constructor(host: MirrorHost, mirror: Mirror, login: RegistryLogin) {
    this.source = new SourceRegistry(host, login);
    this.#host = host;
    this.#mirror = mirror;
  }

  /** Null if the mirror copies no schemas. */
  static of(host: MirrorHost, mirror: Mirror): SchemaCopy | null {
    const login = mirror.schemasUrl === null ? undefined : host.secretsOf(mirror).schemas;
    return login === undefined ? null : new SchemaCopy(host, mirror, login);
  }

  /**
   * Returns notes on what differs on purpose. If one subject fails, the others are still copied.
   * @param confirm throws unless the source is still the cluster that was copied. It runs between reading and storing.
   * @param isThorough reads every version, and not only the new ones and the last.
   */
  *copyAll(confirm: () => Task, isThorough: boolean): Task<string[]> {
    const copy = this;
    const failures: MirrorError[] = [];
    function* orNote<T>(task: Task<readonly T[]>): Task<readonly T[]> {
      const outcome = failures.length < FAILURES_MAX ? yield* attempt(task) : [];
      if (outcome instanceof MirrorError) failures.push(outcome);
      return outcome instanceof MirrorError ? [] : outcome;
    }
    function* read(subject: string): Task<Found[]> {
      return [yield* copy.#read(subject, isThorough)];
    }
    const all = yield* this.#host.map(yield* this.#subjects(), (subject) => orNote(read(subject)), SUBJECTS_AT_ONCE);
    if (all.flat().some((found) => this.#differences(found).length > 0)) yield* confirm();
    const notes = yield* this.#host.map(all.flat(), (found) => orNote(this.#store(found)), 1);
    if (failures[0] !== undefined) throw failures[0];
    return notes.flat();
  }

  *copySubject(subject: string): Task {
    yield* this.#store(yield* this.#read(subject, false));
  }

  /** Compares every version and level, and changes nothing. */
  *differences(): Task<string[]> {
    const all = yield* this.#readAll();
    return all.flatMap((found) => this.#differences(found));
  }

  /** Refuses if an id has different schemas on the two sides, so that copied records would be decoded wrongly. */
  *checkIds(): Task {
    const all = yield* this.#readAll();
    for (const { subject, schemas } of all) for (const [id, schema] of schemas) this.#hasSchema(subject, id, schema);
  }

  *#readAll(): Task<Found[]> {
    const subjects = yield* this.#subjects();
    return yield* this.#host.map(subjects, (subject) => this.#read(subject, true), SUBJECTS_AT_ONCE);
  }

  #differences(found: Found): readonly string[] {
    try {
      const { writes, notes } = this.#update(found);
      return writes.length > 0 ? [`${nameOf(found.subject)} has changes that are not copied`, ...notes] : notes;
    } catch (error) {
      if (error instanceof MirrorError) return [error.message];
      throw error;
    }
  }

  /** Returns the names of the subjects that the subject's schemas reference. */
  referencesOf(subject: string): string[] {
    return (localSchemas(this.#host, 'subject', subject) ?? []).flatMap(
      ({ id }) => localSchemas(this.#host, 'schema', id)?.references.map((one) => one.subject) ?? [],
    );
  }

  /** Those of the source, and those that it had when they were copied. */
  *#subjects(): Task<string[]> {
    const prefix = mirrorKeys.subject(this.#mirror.id);
    const copied = mirrorDocumentsUnder(this.#host.metadata.documents, prefix).map(({ key }) =>
      key.slice(prefix.length),
    );
    return [...new Set(['', ...(yield* this.source.subjects()), ...copied])];
  }

  /** Returns notes on what differs on purpose. */
  *#store(found: Found): Task<readonly string[]> {
    const host = this.#host;
    const { subject, before } = found;
    // Another shard has copied the subject meanwhile, and may have seen later versions.
    if (!isEqual(before, localSchemas(host, 'subject', subject)))
      return yield* this.#store(yield* this.#read(subject, false));
    // A conflict shows before anything is stored.
    this.#update(found);
    // One change for each schema, because all of them together may exceed the size limit of a change.
    for (const [id, schema] of found.schemas)
      yield* changeRegistry(host, () => ({
        writes: this.#hasSchema(subject, id, schema) ? [] : [schemaWrite('schema', id, schema)],
        lastId: Math.max(id, lastIdOf(host)),
      }));
    const { copied, notes } = yield* changeRegistry(host, () => this.#update(found));
    const key = mirrorKeys.subject(this.#mirror.id, subject);
    const json = copied.versions.length === 0 && copied.level === undefined ? null : JSON.stringify(copied);
    const stored = readMirrorDocument(host.metadata.documents, key) ?? null;
    if (json !== (stored && JSON.stringify(stored))) yield* host.write([{ key, json }]);
    return notes;
  }

  #copied(subject: string): CopiedSubject {
    const key = mirrorKeys.subject(this.#mirror.id, subject);
    return readMirrorDocument<CopiedSubject>(this.#host.metadata.documents, key) ?? { versions: [] };
  }

  /** A registry reuses only the last version numbers of a subject, so an unchanged version vouches for those before it. */
  *#read(subject: string, isThorough: boolean): Task<Found> {
    const before = localSchemas(this.#host, 'subject', subject);
    const listed = subject === '' ? [] : yield* this.source.versions(subject);
    const copied = this.#copied(subject).versions;
    const [versions, schemas]: [SubjectVersion[], Map<number, Schema>] = [[], new Map()];
    let isVouchedFor = false;
    for (const { version, isDeleted } of listed.reverse()) {
      const known = copied.find((one) => one.version === version);
      let id: number | undefined =
        isVouchedFor && known && localSchemas(this.#host, 'schema', known.id) ? known.id : undefined;
      if (id === undefined) {
        const read = yield* this.source.version(subject, version);
        if (read === null) continue;
        id = read.id;
        schemas.set(id, read.schema);
        isVouchedFor ||= !isThorough && known?.id === id;
      }
      versions.unshift({ version, id, ...(isDeleted && { deleted: true }) });
    }
    const hasLevel = subject === '' || versions.length > 0;
    return { subject, before, versions, schemas, level: hasLevel ? yield* this.source.level(subject) : undefined };
  }

  /** @throws if the id has another schema here. */
  #hasSchema(subject: string, id: number, schema: Schema): boolean {
    const stored = localSchemas(this.#host, 'schema', id);
    if (stored === undefined) return false;
    if (stored.schema.trim() === schema.schema.trim() && stored.schemaType === schema.schemaType) return true;
    const uses = localUsesOf(this.#host, id).map((use) => `version ${use.version} of ${nameOf(use.subject)}`);
    throw conflict(
      `schema id ${id} of ${nameOf(subject)} belongs to another schema here`,
      `delete ${uses.join(' and ') || 'that schema'} here, first softly and then permanently`,
    );
  }

  #update(found: Found): Update {
    const { subject, versions, schemas, level } = found;
    const lacking = [...schemas].filter(([id, schema]) => !this.#hasSchema(subject, id, schema));
    const { writes, notes } = this.#updateVersions(found);
    writes.push(...lacking.map(([id, schema]) => schemaWrite('schema', id, schema)));
    const local = localSchemas(this.#host, 'compatibility', subject);
    const follows = this.#mirror.reverses || [undefined, level, this.#copied(subject).level].includes(local);
    if (!follows) notes.push(`${nameOf(subject)} keeps its level ${local}; the source has ${level ?? 'the default'}`);
    else if (local !== level) writes.push(schemaWrite('compatibility', subject, level));
    return { writes, notes, copied: { versions, ...(follows && level && { level }) } };
  }

  /**
   * A version that the source has deleted permanently is soft-deleted here. If the source reuses its number, it moves to
   * the subject `NAME.set-aside`, where its id stays readable.
   */
  #updateVersions({ subject, versions }: Found): { writes: DocumentWrite[]; notes: string[] } {
    const history = localSchemas(this.#host, 'subject', subject) ?? [];
    const copied = this.#copied(subject).versions;
    const asideName = `${subject}.set-aside`;
    const asideBefore = localSchemas(this.#host, 'subject', asideName) ?? [];
    const [kept, aside, notes]: [SubjectVersion[], SubjectVersion[], string[]] = [[...versions], [...asideBefore], []];
    for (const { version, id, deleted } of history) {
      const theirs = versions.find((one) => one.version === version);
      const follows =
        this.#mirror.reverses || deleted || copied.some((one) => one.version === version && one.id === id);
      if (theirs === undefined) {
        kept.push({ version, id, ...(follows && { deleted: true }) });
        if (!follows) notes.push(`version ${version} of ${nameOf(subject)} exists only here`);
      } else if (theirs.id !== id && !follows)
        throw conflict(
          `version ${version} of ${nameOf(subject)} has id ${id} here, and ${theirs.id} at the source`,
          'delete that version here, first softly and then permanently',
        );
      else if (theirs.id !== id && !aside.some((one) => one.id === id))
        aside.push({ version: (aside.at(-1)?.version ?? 0) + 1, id, deleted: true });
    }
    kept.sort((one, other) => one.version - other.version);
    const writes = [
      ...(isEqual(kept, history) ? [] : [schemaWrite('subject', subject, kept)]),
      ...(isEqual(aside, asideBefore) ? [] : [schemaWrite('subject', asideName, aside)]),
    ];
    return { writes, notes };
  }
}
