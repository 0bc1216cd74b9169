/** What a promotion that has not waited for the source means for the copied registry, and how a rehearsal ends. */
import type { DocumentWrite } from '../../../src/model/metadata/documents.ts';
import { SCHEMAS_NAMESPACE, type SubjectVersion, schemaDocumentKey } from '../../../src/model/metadata/schemas.ts';
import {
  type CopiedSubject,
  type Mirror,
  mirrorDocumentsUnder,
  mirrorKeys,
  readMirrorDocument,
} from '../../../src/model/mirror/documents.ts';
import type { Task } from '../../messaging/task.ts';
import type { MirrorHost } from '../host.ts';
import { changeRegistry, lastIdOf, localSchemas, schemaWrite } from './local.ts';

const SKIPPED_IDS = [1_000, 10_000] as const;

/**
 * The source may have issued ids that were never copied, and producers keep them in their caches. This cluster must not
 * give them to other schemas. The number is random, because the other site cannot see it, and may have to skip too.
 */
export function* skipSchemaIds(host: MirrorHost, mirror: Mirror): Task {
  if (mirror.schemasUrl === null) return;
  const [least, most] = SKIPPED_IDS;
  const skipped = least + host.context.random.below(most - least);
  yield* host.write([{ key: mirrorKeys.lastSchemaId(mirror.id), json: String(lastIdOf(host)) }]);
  yield* changeRegistry(host, () => ({ writes: [], lastId: lastIdOf(host) + skipped }));
}

/** Removes the schemas that were registered since the ids were skipped, and puts the copied subjects back. */
export function* restoreSchemas(host: MirrorHost, { id: mirror }: Mirror): Task {
  const { documents } = host.metadata;
  const lastId = readMirrorDocument<number>(documents, mirrorKeys.lastSchemaId(mirror));
  if (lastId === undefined) return;
  const namesUnder = (prefix: string, keys: readonly { key: string }[]): string[] =>
    keys.flatMap(({ key }) => (key.startsWith(prefix) ? key.slice(prefix.length) : []));
  const subjects = new Set([
    '',
    ...namesUnder(schemaDocumentKey('subject', ''), documents.list(SCHEMAS_NAMESPACE)),
    ...namesUnder(mirrorKeys.subject(mirror), mirrorDocumentsUnder(documents, mirrorKeys.subject(mirror))),
  ]);
  for (const subject of subjects) {
    const copied = readMirrorDocument<CopiedSubject>(documents, mirrorKeys.subject(mirror, subject));
    yield* changeRegistry(host, () => ({ writes: restoreSubject(host, subject, copied, lastId) }));
  }
  const added = namesUnder(schemaDocumentKey('schema', ''), documents.list(SCHEMAS_NAMESPACE)).filter(
    (id) => Number(id) > lastId,
  );
  for (const id of added) yield* changeRegistry(host, () => ({ writes: [schemaWrite('schema', id, undefined)] }));
  yield* changeRegistry(host, () => ({ writes: [], lastId }));
  yield* host.write([{ key: mirrorKeys.lastSchemaId(mirror), json: null }]);
}

function restoreSubject(
  host: MirrorHost,
  subject: string,
  copied: CopiedSubject | undefined,
  lastId: number,
): DocumentWrite[] {
  const history = localSchemas(host, 'subject', subject) ?? [];
  const isCopied = ({ version }: SubjectVersion): boolean => !!copied?.versions.some((one) => one.version === version);
  const versions = [
    // The next round copies a schema again that the rehearsal has deleted permanently.
    ...(copied?.versions.filter(({ id }) => localSchemas(host, 'schema', id)) ?? []),
    ...history.filter((one) => one.id <= lastId && !isCopied(one) && (one.deleted || copied === undefined)),
  ].sort((one, other) => one.version - other.version);
  const level = localSchemas(host, 'compatibility', subject);
  const wanted = copied !== undefined || (subject !== '' && versions.length === 0) ? copied?.level : level;
  return [
    ...(JSON.stringify(versions) === JSON.stringify(history)
      ? []
      : [schemaWrite('subject', subject, versions.length > 0 ? versions : undefined)]),
    ...(level === wanted ? [] : [schemaWrite('compatibility', subject, wanted)]),
  ];
}
