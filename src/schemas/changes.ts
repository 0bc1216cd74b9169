/** The rules for changing the schema registry. Each change returns the documents to write. */
import { isDeepStrictEqual } from 'node:util';
import type { DocumentWrite } from '../model/metadata/documents.ts';
import type { Schema, SchemaBinding, SubjectVersion } from '../model/metadata/schemas.ts';
import { documentWrite, formatOf, type Registry, RegistryError } from './registry.ts';

export interface Change<T> {
  readonly result: T;
  readonly writes: readonly DocumentWrite[];
}

const REASONS_MAX = 10;

/** Checks a submitted schema and pins references to `latest` (-1) to their current version. */
export async function checkSchema(registry: Registry, given: Schema): Promise<Schema> {
  const format = await formatOf(given);
  try {
    const references = given.references.map(({ name, subject, version }) => ({
      name,
      subject,
      version: registry.find(subject, version).version,
    }));
    const schema = { schemaType: given.schemaType, schema: given.schema.trim(), references };
    format.compile(registry.source(schema));
    return schema;
  } catch (error) {
    throw new RegistryError('invalidSchema', `Invalid ${given.schemaType} schema: ${(error as Error).message}`);
  }
}

/** Finds an equal schema, ignoring white space and the order of JSON members. */
export function idOf(registry: Registry, schema: Schema): number | undefined {
  const normalize = (one: Schema): unknown => ({
    ...one,
    schema: one.schemaType === 'PROTOBUF' ? one.schema.match(/\/\/.*|"[^"\n]*"|\w+|\S/g) : JSON.parse(one.schema),
  });
  const wanted = normalize(schema);
  const found = registry.entries('schema').find(([, other]) => isDeepStrictEqual(normalize(other), wanted));
  return found && Number(found[0]);
}

/** Applies the subject's compatibility level to `versions`, oldest first. */
export async function incompatibilities(
  registry: Registry,
  subject: string,
  schema: Schema,
  versions: readonly SubjectVersion[],
): Promise<string[]> {
  const level = registry.compatibility(subject);
  if (level === 'NONE') return [];
  const format = await formatOf(schema);
  const reasons = versions.slice(level.endsWith('TRANSITIVE') ? 0 : -1).flatMap(({ id, version }) => {
    const old = registry.schema(id);
    if (old.schemaType !== schema.schemaType) return [`version ${version} has type ${old.schemaType}`];
    const [before, after] = [registry.source(old), registry.source(schema)];
    const backward = level.startsWith('FORWARD') ? [] : format.incompatibilities(after, before);
    const forward = level.startsWith('BACKWARD') ? [] : format.incompatibilities(before, after);
    return [
      ...backward.map((reason) => `it cannot read data of version ${version}: ${reason}`),
      ...forward.map((reason) => `version ${version} cannot read its data: ${reason}`),
    ];
  });
  return reasons.slice(0, REASONS_MAX);
}

export async function register(registry: Registry, subject: string, schema: Schema): Promise<Change<SubjectVersion>> {
  const knownId = idOf(registry, schema);
  const existing = registry.history(subject).find(({ id }) => id === knownId);
  if (existing !== undefined) return { result: existing, writes: [] };
  const reasons = await incompatibilities(registry, subject, schema, registry.history(subject));
  if (reasons.length > 0)
    throw new RegistryError(
      'incompatible',
      `The schema is not ${registry.compatibility(subject)} compatible with subject '${subject}': ${reasons.join('; ')}`,
    );
  const history = registry.history(subject, true);
  const id = knownId ?? (registry.get('lastId', '') ?? 0) + 1;
  const added = { version: (history.at(-1)?.version ?? 0) + 1, id };
  const created = knownId === undefined ? [documentWrite('schema', id, schema), documentWrite('lastId', '', id)] : [];
  return { result: added, writes: [...created, documentWrite('subject', subject, [...history, added])] };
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
    const [user] = registry.referencedBy(subject, target.version, permanent);
    if (user !== undefined)
      throw new RegistryError('referenced', `Schema ${user} references version ${target.version}`);
  }
  const kept = history.flatMap((one) =>
    !targets.includes(one) ? one : permanent ? [] : { ...one, deleted: true as const },
  );
  const [bound] = registry.topicsBoundTo(subject);
  if (bound !== undefined && kept.every(({ deleted }) => deleted))
    throw new RegistryError('referenced', `Topic ${bound} is bound to subject '${subject}'; delete the binding first`);
  const used = new Set(
    [...kept, ...registry.allVersions(true).filter((one) => one.subject !== subject)].map(({ id }) => id),
  );
  const writes = targets.filter(({ id }) => !used.has(id)).map(({ id }) => documentWrite('schema', id, null));
  if (kept.length > 0) writes.push(documentWrite('subject', subject, kept));
  else writes.push(documentWrite('subject', subject, null), documentWrite('compatibility', subject, null));
  return { result: (permanent ? targets : live).map((one) => one.version), writes };
}

export function bind(registry: Registry, topic: string, binding: SchemaBinding): Change<SchemaBinding> {
  for (const subject of [...binding.value, ...binding.key]) registry.versions(subject);
  return { result: binding, writes: [documentWrite('topic', topic, binding)] };
}
