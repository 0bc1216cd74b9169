/** Reads and changes this cluster's schema registry on behalf of a mirror. */
import type { DocumentWrite } from '../../../src/model/metadata/documents.ts';
import { SCHEMAS_NAMESPACE, type SchemaDocuments, schemaDocumentKey } from '../../../src/model/metadata/schemas.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';

type Kind = keyof SchemaDocuments;

const ATTEMPTS_MAX = 10;
const RETRY_MS = 20;

export function localSchemas<K extends Kind>(
  { metadata }: MirrorHost,
  kind: K,
  name: string | number,
): SchemaDocuments[K] | undefined {
  const document = metadata.documents.get(SCHEMAS_NAMESPACE, schemaDocumentKey(kind, name));
  return document && JSON.parse(document.json);
}

export function localUsesOf({ metadata }: MirrorHost, id: number): { subject: string; version: number }[] {
  const prefix = schemaDocumentKey('subject', '');
  return metadata.documents.list(SCHEMAS_NAMESPACE).flatMap(({ key, json }) => {
    const versions: SchemaDocuments['subject'] = key.startsWith(prefix) ? JSON.parse(json) : [];
    return versions.flatMap((one) =>
      one.id === id ? { subject: key.slice(prefix.length), version: one.version } : [],
    );
  });
}

/** Undefined deletes the document. */
export const schemaWrite = <K extends Kind>(
  kind: K,
  name: string | number,
  value: SchemaDocuments[K] | undefined,
): DocumentWrite => ({ key: schemaDocumentKey(kind, name), json: value === undefined ? null : JSON.stringify(value) });

export const lastIdOf = (host: MirrorHost): number => localSchemas(host, 'lastId', '') ?? 0;

export interface RegistryChange {
  readonly writes: readonly DocumentWrite[];
  /** By default it stays as it is. */
  readonly lastId?: number;
}

/**
 * Like every change of the registry, it rewrites `lastId` with compare-and-set.
 * @param decide runs again if the registry changes before the result is stored.
 */
export function* changeRegistry<Change extends RegistryChange>(host: MirrorHost, decide: () => Change): Task<Change> {
  for (let attempts = 1; ; attempts++) {
    const change = decide();
    const { writes, lastId = lastIdOf(host) } = change;
    if (writes.length === 0 && lastId === lastIdOf(host)) return change;
    const guard = {
      ...schemaWrite('lastId', '', lastId),
      ifVersion: host.metadata.documents.get(SCHEMAS_NAMESPACE, schemaDocumentKey('lastId', ''))?.version ?? 0,
    };
    const failure = yield* attempt(host.writeAtomically([guard, ...writes], SCHEMAS_NAMESPACE));
    if (!(failure instanceof MirrorError)) return change;
    if (failure.fault.code !== 'VERSION_CONFLICT' || attempts === ATTEMPTS_MAX) throw failure;
    yield* host.sleep(attempts * RETRY_MS);
  }
}

/** Puts saved documents back. `lastId` must be written with every change, so it goes back to 0 instead of being deleted. */
export function* restoreRegistry(host: MirrorHost, all: readonly DocumentWrite[]): Task {
  const last = all.find(({ key }) => key === schemaDocumentKey('lastId', ''));
  for (const write of all) if (write !== last) yield* changeRegistry(host, () => ({ writes: [write] }));
  if (last !== undefined) yield* changeRegistry(host, () => ({ writes: [], lastId: Number(last.json) }));
}
