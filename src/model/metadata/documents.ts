/**
 * Small JSON documents in the metadata log, by namespace and key. Features keep rarely changing, cluster-wide state
 * here. Every shard holds all of it in memory, so its size is limited.
 */
import { failed, ok, type Result } from '../faults.ts';
import { KIB, MIB } from '../limits.ts';

export const DOCUMENT_CHARS_MAX = 512 * KIB;
export const DOCUMENTS_CHARS_MAX = 8 * MIB;
/** Charged for each document on top of its text. */
const OVERHEAD_CHARS = 100;

export interface MetadataDocument {
  readonly key: string;
  readonly json: string;
  /** The namespace's version when the document was last written. Never reused. */
  readonly version: number;
}

export interface DocumentWrite {
  readonly key: string;
  /** Null deletes the document. */
  readonly json: string | null;
  /** The write fails with VERSION_CONFLICT unless the document has this version; 0 means that it must not exist. */
  readonly ifVersion?: number;
}

export interface DocumentsRecord {
  readonly type: 'documents';
  readonly namespace: string;
  readonly version: number;
  readonly written: readonly MetadataDocument[];
  readonly deleted: readonly string[];
}

const sizeOf = (document: Pick<DocumentWrite, 'key' | 'json'> | undefined): number =>
  document === undefined || document.json === null ? 0 : OVERHEAD_CHARS + document.key.length + document.json.length;

export class Documents {
  readonly #namespaces = new Map<string, { version: number; documents: Map<string, MetadataDocument> }>();
  #size = 0;

  get(namespace: string, key: string): MetadataDocument | undefined {
    return this.#namespaces.get(namespace)?.documents.get(key);
  }

  list(namespace: string): MetadataDocument[] {
    return [...(this.#namespaces.get(namespace)?.documents.values() ?? [])];
  }

  /** Rises with every change in the namespace, so it can validate a cache of parsed documents. 0 if never written. */
  version(namespace: string): number {
    return this.#namespaces.get(namespace)?.version ?? 0;
  }

  /** Returns the record that performs all the writes atomically. The last write to a key wins. */
  decide(namespace: string, writes: readonly DocumentWrite[]): Result<DocumentsRecord> {
    for (const { key, ifVersion } of writes) {
      const current = this.get(namespace, key)?.version ?? 0;
      if (ifVersion !== undefined && ifVersion !== current)
        return failed('VERSION_CONFLICT', `${namespace} entry ${key} has version ${current}, not ${ifVersion}`);
    }
    const last = [...new Map(writes.map((write) => [write.key, write])).values()];
    const added = last.reduce((sum, write) => sum + sizeOf(write), 0);
    const freed = last.reduce((sum, { key }) => sum + sizeOf(this.get(namespace, key)), 0);
    if (added > DOCUMENT_CHARS_MAX)
      return failed(
        'INVALID_REQUEST',
        `the change to ${namespace} has ${added} characters; the limit is ${DOCUMENT_CHARS_MAX}`,
      );
    if (this.#size + added - freed > DOCUMENTS_CHARS_MAX)
      return failed(
        'INVALID_REQUEST',
        `the metadata store is full (${DOCUMENTS_CHARS_MAX} characters); delete unused entries`,
      );
    const version = this.version(namespace) + 1;
    const written = last.flatMap(({ key, json }) => (json === null ? [] : [{ key, json, version }]));
    const deleted = last.filter(({ json }) => json === null).map(({ key }) => key);
    return ok({ type: 'documents', namespace, version, written, deleted });
  }

  apply({ namespace, version, written, deleted }: DocumentsRecord): void {
    const documents = this.#namespaces.get(namespace)?.documents ?? new Map<string, MetadataDocument>();
    this.#namespaces.set(namespace, { version, documents });
    for (const document of written) {
      this.#size += sizeOf(document) - sizeOf(documents.get(document.key));
      documents.set(document.key, document);
    }
    for (const key of deleted) {
      this.#size -= sizeOf(documents.get(key));
      documents.delete(key);
    }
  }

  *snapshot(): Generator<DocumentsRecord> {
    for (const [namespace, { version, documents }] of this.#namespaces) {
      const written: MetadataDocument[] = [];
      let size = 0;
      for (const document of documents.values()) {
        written.push(document);
        size += sizeOf(document);
        if (size < 32 * KIB) continue;
        yield { type: 'documents', namespace, version, written: written.splice(0), deleted: [] };
        size = 0;
      }
      yield { type: 'documents', namespace, version, written, deleted: [] };
    }
  }
}
