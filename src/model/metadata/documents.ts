/**
 * Small JSON documents in the metadata log, by namespace and key. Features keep rarely changing, cluster-wide state
 * here. Every shard holds all of it in memory, so its size is limited.
 */

import type { Allowance } from '../access/access.ts';
import { Usage } from '../budgets/usage.ts';
import { type Fault, failed, fault, ok, type Result } from '../faults.ts';
import { KIB, MIB } from '../limits.ts';

export const DOCUMENT_CHARS_MAX = 512 * KIB;
/** The room that the namespaces without a pool of their own share. */
export const DOCUMENTS_CHARS_MAX = 8 * MIB;
/** Less than the pool of schemas, because a soft deletion takes a little room too. */
export const REGISTRY_CHARS_MAX = 7 * MIB;
/** The store is divided into pools, so that no feature can take the room of another. Sizes are in characters. */
const POOLS = {
  accounts: 8 * MIB,
  'ACL rules': 8 * MIB,
  bans: 2 * MIB,
  logins: 2 * MIB,
  'topic modes': MIB,
  'remote logs': 16 * MIB,
  'node state': MIB,
  'plugin state': 8 * MIB,
  'last uses': 4 * MIB,
  'totals of apps': 16 * MIB,
  schemas: 8 * MIB,
  mirrors: 8 * MIB,
  undo: 8 * MIB,
  'queues and groups': DOCUMENTS_CHARS_MAX,
} as const;
type Pool = keyof typeof POOLS;
/** These grow with a fleet, so they follow the heap. Each node parses them at its start, which sets the upper limit. */
const FLEET_POOLS: readonly Pool[] = ['accounts', 'ACL rules'];
const FLEET_POOL_CHARS_MAX = 64 * MIB;
/** The main thread and the metadata log's snapshots hold copies too, which the heap account does not count. */
const ROOM_BYTES_PER_FLEET_CHAR = 16;
/** These keep existing things running and let operators in, so a full heap account does not stop them. */
const VITAL_POOLS: readonly Pool[] = ['node state', 'remote logs', 'mirrors', 'logins'];
/** How many remote logs fit their pool, at a generous size for each head. */
export const REMOTE_LOGS_MAX = POOLS['remote logs'] / KIB;
/** A reader that is at most this many versions behind gets only the changes. */
const HISTORY_VERSIONS = 32;
/** Charged for each document on top of its text. */
const OVERHEAD_CHARS = 100;

export interface MetadataDocument {
  readonly key: string;
  readonly json: string;
  /** The namespace's version when the document was last written. Never reused. */
  readonly version: number;
  /** The user whose share it counts against: its last writer. */
  readonly user?: string;
}

const parsed = new WeakMap<MetadataDocument, unknown>();

/** Parses each version of a document once, so all callers share the result. */
export function parsedDocument<T>(document: MetadataDocument | undefined): T | undefined {
  if (document !== undefined && !parsed.has(document)) parsed.set(document, JSON.parse(document.json));
  return document && (parsed.get(document) as T);
}

export interface DocumentWrite {
  readonly key: string;
  /** Null deletes the document. */
  readonly json: string | null;
  /** The write fails with VERSION_CONFLICT unless the document has this version; 0 means that it must not exist. */
  readonly ifVersion?: number;
}

/**
 * Part of a change, this makes each node compact its metadata log, which erases the earlier versions of all
 * documents. It deletes a document that never exists.
 */
export const ERASE_HISTORY: DocumentWrite = { key: 'erase-history', json: null };

export interface DocumentsRecord extends DocumentChanges {
  readonly type: 'documents';
  readonly namespace: string;
  readonly version: number;
}

/** What turns one version of a namespace into the current one. */
export interface DocumentChanges {
  readonly written: readonly MetadataDocument[];
  readonly deleted: readonly string[];
}

interface Namespace {
  version: number;
  readonly documents: Map<string, MetadataDocument>;
  /** The number of documents of each user. */
  readonly counts: Usage;
  /** The keys that each of the latest versions changed, oldest first. */
  readonly history: (readonly string[])[];
}

function poolOf(namespace: string, key: string): Pool {
  if (namespace === 'auth') {
    if (key.startsWith('rule/')) return 'ACL rules';
    if (key.startsWith('ban/')) return 'bans';
    return key.startsWith('topic/') ? 'topic modes' : 'accounts';
  }
  if (namespace === 'last-uses') return 'last uses';
  if (namespace === 'app-totals') return 'totals of apps';
  if (namespace === 'schemas' || namespace === 'mirrors' || namespace === 'logins' || namespace === 'undo')
    return namespace;
  if (namespace.startsWith('remote-')) return 'remote logs';
  if (namespace.startsWith('plugin-')) return 'plugin state';
  if (namespace.startsWith('undo-')) return 'node state';
  return ['actors-in-use', 'disabled-plugins', 'alerts', 'backups', 'formats', 'apps'].includes(namespace)
    ? 'node state'
    : 'queues and groups';
}

function capacityOf(pool: Pool, roomBytes: number): number {
  if (!FLEET_POOLS.includes(pool)) return POOLS[pool];
  const share = MIB * Math.floor(roomBytes / ROOM_BYTES_PER_FLEET_CHAR / MIB);
  return Math.max(POOLS[pool], Math.min(share, FLEET_POOL_CHARS_MAX));
}

const sizeOf = (document: Pick<DocumentWrite, 'key' | 'json'> | undefined): number =>
  document === undefined || document.json === null ? 0 : OVERHEAD_CHARS + document.key.length + document.json.length;

export class Documents {
  readonly #namespaces = new Map<string, Namespace>();
  readonly #pools = new Map<Pool, { size: number; readonly users: Usage }>();

  get chars(): number {
    return [...this.#pools.values()].reduce((sum, { size }) => sum + size, 0);
  }

  /** What the heap account is charged for. For their indexes, rules count a quarter more, and bans twice. */
  get chargedChars(): number {
    return this.chars + Math.ceil(this.charsOfPool('ACL rules') / 4) + this.charsOfPool('bans');
  }

  charsOfPool(pool: Pool): number {
    return this.#pools.get(pool)?.size ?? 0;
  }

  charsOf(user: string | undefined): number {
    return [...this.#pools.values()].reduce((sum, { users }) => sum + users.of(user), 0);
  }

  /** The characters that a record adds, as far as a lack of heap may refuse them. Small updates always pass. */
  refusableGrowth({ namespace, written, deleted }: DocumentsRecord): number {
    let growth = 0;
    for (const document of written) {
      const before = this.get(namespace, document.key);
      const added = sizeOf(document) - sizeOf(before);
      if (!VITAL_POOLS.includes(poolOf(namespace, document.key)) && (before === undefined || added > KIB))
        growth += added;
    }
    return deleted.reduce((sum, key) => sum - sizeOf(this.get(namespace, key)), growth);
  }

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

  /** Returns null if the version is too old for that. */
  changesSince(namespace: string, version: number): DocumentChanges | null {
    const { history = [] } = this.#namespaces.get(namespace) ?? {};
    const behind = this.version(namespace) - version;
    if (behind < 0 || behind > history.length) return null;
    const keys = [...new Set(history.slice(history.length - behind).flat())];
    return {
      written: keys.flatMap((key) => this.get(namespace, key) ?? []),
      deleted: keys.filter((key) => this.get(namespace, key) === undefined),
    };
  }

  /** Returns a fault if the key is new and the namespace, or the user's share of it, has `countMax` documents. */
  checkCount(namespace: string, key: string, countMax: number, allowance?: Allowance): Fault | null {
    const found = this.#namespaces.get(namespace);
    if (found === undefined || found.documents.has(key)) return null;
    const used = found.documents.size;
    if (used < countMax)
      return found.counts.check(allowance, 1, { name: 'definitions', size: countMax, used, unit: namespace });
    return fault(
      'INVALID_REQUEST',
      `cannot add ${key}: the limit of ${countMax} ${namespace} is reached; delete unused ones`,
    );
  }

  /**
   * Returns the record that performs all the writes atomically. The last write to a key wins.
   * @param roomBytes the heap that the fullest shard allows for all metadata.
   */
  decide(
    namespace: string,
    writes: readonly DocumentWrite[],
    allowance?: Allowance,
    roomBytes = 0,
  ): Result<DocumentsRecord> {
    for (const { key, ifVersion } of writes) {
      const current = this.get(namespace, key)?.version ?? 0;
      if (ifVersion !== undefined && ifVersion !== current)
        return failed('VERSION_CONFLICT', `${namespace} entry ${key} has version ${current}, not ${ifVersion}`);
    }
    const last = [...new Map(writes.map((write) => [write.key, write])).values()];
    const added = last.reduce((sum, write) => sum + sizeOf(write), 0);

    if (added > DOCUMENT_CHARS_MAX)
      return failed(
        'INVALID_REQUEST',
        `the change to ${namespace} has ${added} characters; the limit is ${DOCUMENT_CHARS_MAX}`,
      );
    const full = this.#checkRoom(namespace, last, allowance, roomBytes);
    if (full !== null) return { ok: false, fault: full };
    const charged = allowance && { user: allowance.user };
    const version = this.version(namespace) + 1;
    const written = last.flatMap(({ key, json }) => (json === null ? [] : [{ key, json, version, ...charged }]));
    const deleted = last.filter(({ json }) => json === null).map(({ key }) => key);
    return ok({ type: 'documents', namespace, version, written, deleted });
  }

  apply({ namespace, version, written, deleted }: DocumentsRecord): void {
    const state: Namespace = this.#namespaces.get(namespace) ?? {
      version: 0,
      documents: new Map(),
      counts: new Usage(),
      history: [],
    };
    const { documents, counts, history } = state;
    const charge = (document: MetadataDocument | undefined, sign: 1 | -1): void => {
      if (document === undefined) return;
      const pool = this.#pool(poolOf(namespace, document.key));
      pool.size += sign * sizeOf(document);
      pool.users.add(document.user, sign * sizeOf(document));
      counts.add(document.user, sign);
    };
    for (const document of written) {
      charge(documents.get(document.key), -1);
      charge(document, 1);
      documents.set(document.key, document);
    }
    for (const key of deleted) {
      charge(documents.get(key), -1);
      documents.delete(key);
    }
    // The records of a snapshot share one version.
    if (version !== state.version + 1) history.length = 0;
    else if (history.push([...written.map(({ key }) => key), ...deleted]) > HISTORY_VERSIONS) history.shift();
    state.version = version;
    this.#namespaces.set(namespace, state);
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

  #pool(name: Pool) {
    const pool = this.#pools.get(name) ?? { size: 0, users: new Usage() };
    this.#pools.set(name, pool);
    return pool;
  }

  /** A pool may be over its size, because earlier releases had no pools. Only growth is refused then. */
  #checkRoom(
    namespace: string,
    writes: readonly DocumentWrite[],
    allowance: Allowance | undefined,
    roomBytes: number,
  ): Fault | null {
    const growth = new Map<Pool, { total: number; own: number }>();
    for (const write of writes) {
      const name = poolOf(namespace, write.key);
      const before = this.get(namespace, write.key);
      // The head of an existing remote log grows by a digit now and then, and uploads must not stop for that.
      if (name === 'remote logs' && before !== undefined) continue;
      const { total = 0, own = 0 } = growth.get(name) ?? {};
      const freed = before?.user === allowance?.user ? sizeOf(before) : 0;
      growth.set(name, { total: total + sizeOf(write) - sizeOf(before), own: own + sizeOf(write) - freed });
    }
    for (const [name, { total, own }] of growth) {
      const { size, users } = this.#pool(name);
      const capacity = capacityOf(name, roomBytes);
      if (total <= 0) continue;
      if (size + total > capacity) {
        const canGrow = capacity < capacityOf(name, Number.POSITIVE_INFINITY);
        const remedy = `delete unused entries${canGrow ? ', or give each shard more memory' : ''}`;
        return fault('INVALID_REQUEST', `the metadata store is full (${capacity} characters for ${name}); ${remedy}`);
      }
      const room = Math.max(1, (name === 'schemas' ? REGISTRY_CHARS_MAX : capacity) - size);
      const unit = `characters of metadata for ${name}`;
      const exceeded = users.check(allowance, own, { name: 'metadataPools', size: capacity, used: size, room, unit });
      if (exceeded !== null) return exceeded;
    }
    return null;
  }
}
