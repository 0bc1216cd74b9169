/** The rules for changing the schema registry. Each change returns the documents to write. */
import { isDeepStrictEqual } from 'node:util';
import { jsonErrorLine, withoutComments } from '../base/json-file.ts';
import { MIB } from '../model/limits.ts';
import type { DocumentWrite } from '../model/metadata/documents.ts';
import type { Schema, SchemaBinding, SubjectVersion } from '../model/metadata/schemas.ts';
import { type Fingerprints, identityOf } from './fingerprints.ts';
import { type RunSchemaCall, SchemaFailure } from './functions.ts';
import { documentWrite, type Registry, RegistryError, sourceChars, type TypedSource } from './registry.ts';

export interface Change<T> {
  readonly result: T;
  readonly writes: readonly DocumentWrite[];
  /** The change is a step towards freeing room, so it is allowed in a full registry. */
  readonly isRemoval?: true;
  /** Called once the writes are stored. */
  stored?(): void;
}

/** What one request works with. */
export interface Workspace {
  readonly registry: Registry;
  readonly fingerprints: Fingerprints;
  readonly run: RunSchemaCall;
}

const REASONS_MAX = 10;
/** A schema together with everything that it references. */
const SOURCE_CHARS_MAX = 2 * MIB;

const invalid = ({ schemaType }: Schema, problem: string): RegistryError =>
  new RegistryError('invalidSchema', `Invalid ${schemaType} schema: ${problem}`);

/** Trims the text and pins references to `latest` (-1) to their current version. */
export function pinned(registry: Registry, given: Schema): Schema {
  try {
    const references = given.references.map(({ name, subject, version }) => ({
      name,
      subject,
      version: registry.find(subject, version).version,
    }));
    // Avro's Java library accepts comments, but the clients that fetch the schema may not.
    const allowsComments = given.schemaType === 'AVRO';
    const text = allowsComments ? withoutComments(given.schema) : given.schema;
    const schema = { schemaType: given.schemaType, schema: text.trim(), references };
    const chars = sourceChars(registry.source(schema));
    if (chars > SOURCE_CHARS_MAX)
      throw new Error(`with its references it has ${chars} characters; the limit is ${SOURCE_CHARS_MAX}`);
    const written = given.schema.trimEnd().replace(/^\s+/, (space) => space.replace(/[^\r\n]/g, ''));
    const line = given.schemaType !== 'PROTOBUF' && jsonErrorLine(written, { allowsComments });
    if (line) throw new Error(`line ${line} is not valid JSON`);
    return schema;
  } catch (error) {
    throw invalid(given, (error as Error).message);
  }
}

/** Validates a submitted schema and returns its identity. */
export async function checkSchema({ registry, run }: Workspace, schema: Schema): Promise<string> {
  const fingerprint = await run('check', registry.source(schema)).catch((error: unknown) => {
    throw error instanceof SchemaFailure ? invalid(schema, error.message) : error;
  });
  return identityOf(schema, fingerprint);
}

/** Finds the newest of `versions` with the same text, or else with the same meaning. */
export async function findVersion(
  workspace: Workspace,
  versions: readonly SubjectVersion[],
  schema: Schema,
): Promise<SubjectVersion | undefined> {
  const { registry, fingerprints, run } = workspace;
  const sameText = versions.findLast(({ id }) => isDeepStrictEqual(registry.get('schema', id), schema));
  if (sameText !== undefined) return sameText;
  const identity = await checkSchema(workspace, schema);
  const equal = await fingerprints.among(
    registry,
    versions.map(({ id }) => id),
    identity,
    run,
  );
  return versions.findLast(({ id }) => equal.includes(id));
}

/** Applies the subject's compatibility level to `versions`, oldest first. A comparison that fails is a reason too. */
export async function incompatibilities(
  { registry, run }: Workspace,
  subject: string,
  schema: Schema,
  versions: readonly SubjectVersion[],
): Promise<string[]> {
  const level = registry.compatibility(subject);
  if (level === 'NONE') return [];
  const compare = (reader: TypedSource, writer: TypedSource): Promise<string[]> =>
    run('compare', reader, writer).catch((error: unknown) => {
      if (error instanceof SchemaFailure) return [`the check failed: ${error.message}`];
      throw error;
    });
  const after = registry.source(schema);
  for (const { id, version } of versions.slice(level.endsWith('TRANSITIVE') ? 0 : -1).reverse()) {
    const before = registry.source(registry.schema(id));
    if (before.schemaType !== after.schemaType) return [`version ${version} has type ${before.schemaType}`];
    const backward = level.startsWith('FORWARD') ? [] : await compare(after, before);
    const forward = level.startsWith('BACKWARD') ? [] : await compare(before, after);
    const reasons = [
      ...backward.map((reason) => `it cannot read data of version ${version}: ${reason}`),
      ...forward.map((reason) => `version ${version} cannot read its data: ${reason}`),
    ];
    if (reasons.length > 0) return reasons.slice(0, REASONS_MAX);
  }
  return [];
}

export async function register(workspace: Workspace, subject: string, schema: Schema): Promise<Change<SubjectVersion>> {
  const { registry, fingerprints, run } = workspace;
  const existing = await findVersion(workspace, registry.history(subject), schema);
  if (existing !== undefined) return { result: existing, writes: [] };
  const reasons = await incompatibilities(workspace, subject, schema, registry.history(subject));
  if (reasons.length > 0)
    throw new RegistryError(
      'incompatible',
      `The schema is not ${registry.compatibility(subject)} compatible with subject '${subject}': ${reasons.join('; ')}`,
    );
  const identity = await checkSchema(workspace, schema);
  const knownId = await fingerprints.find(registry, identity, run);
  const history = registry.history(subject, true);
  const id = knownId ?? registry.lastId + 1;
  const added = { version: (history.at(-1)?.version ?? 0) + 1, id };
  const created = knownId === undefined ? [documentWrite('schema', id, schema), documentWrite('lastId', '', id)] : [];
  return {
    result: added,
    writes: [...created, documentWrite('subject', subject, [...history, added])],
    stored: () => fingerprints.add(id, identity),
  };
}

/** Deletes one version, or all if `version` is null. A permanent deletion must follow a soft one. */
export function deleteVersions(
  registry: Registry,
  subject: string,
  version: string | null,
  permanent: boolean,
): Change<number[]> {
  const history = registry.versions(subject, true);
  const targets = version === null ? history : [registry.find(subject, version, permanent || Number(version) > 0)];
  const kind = version === null ? 'subject' : 'version';
  const live = targets.filter(({ deleted }) => !deleted);
  if (permanent && live.length > 0)
    throw new RegistryError(
      `${kind}NotSoftDeleted`,
      `The ${kind} must be soft-deleted before it is deleted permanently`,
    );
  if (!permanent && live.length === 0)
    throw new RegistryError(`${kind}SoftDeleted`, `The ${kind} is already soft-deleted; add permanent=true`);
  for (const target of targets) {
    const [id] = registry.referencedBy(subject, target.version, permanent);
    const [use] = id === undefined ? [] : registry.usesOf(id, permanent);
    // The owner needs the name of the subject, whichever app has it, to ask for the reference to be removed.
    if (use !== undefined)
      throw new RegistryError(
        'referenced',
        `Schema ${id} (${use.deleted ? 'soft-deleted ' : ''}version ${use.version} of subject '${use.subject}') references version ${target.version}`,
      );
  }
  const kept = history.flatMap((one) =>
    !targets.includes(one) ? one : permanent ? [] : { ...one, deleted: true as const },
  );
  const [bound] = registry.topicsBoundTo(subject);
  if (bound !== undefined && kept.every(({ deleted }) => deleted))
    throw new RegistryError('referenced', `Topic ${bound} is bound to subject '${subject}'; delete the binding first`);
  const keptIds = new Set(kept.map(({ id }) => id));
  const isUnused = ({ id }: SubjectVersion): boolean =>
    !keptIds.has(id) && registry.usesOf(id, true).every((use) => use.subject === subject);
  const writes = targets.filter(isUnused).map(({ id }) => documentWrite('schema', id, null));
  if (kept.length > 0) writes.push(documentWrite('subject', subject, kept));
  else writes.push(documentWrite('subject', subject, null), documentWrite('compatibility', subject, null));
  return { result: (permanent ? targets : live).map((one) => one.version), writes, isRemoval: true };
}

export function bind(registry: Registry, topic: string, binding: SchemaBinding): Change<SchemaBinding> {
  for (const subject of [...binding.value, ...binding.key]) registry.versions(subject);
  return { result: binding, writes: [documentWrite('topic', topic, binding)] };
}
