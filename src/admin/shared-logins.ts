/**
 * Logins that every node accepts. Each is a metadata document under the hash of its token, so the log holds no token.
 *
 * A login or logout takes effect on this node at once, and one loop writes such changes in batches. While the metadata
 * cannot be written, as in a cluster without a quorum, they count only here, and the loop keeps trying.
 */

import { createHash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { brokerNow } from '../../runtime/platform/broker-now.ts';
import { appendTo } from '../base/collections.ts';
import { CallboardError } from '../client/errors.ts';
import type { Principal } from '../model/access/principal.ts';
import { KIB, MIB } from '../model/limits.ts';
import type { DocumentWrite, MetadataDocument } from '../model/metadata/documents.ts';
import type { Broker } from './broker.ts';

const NAMESPACE = 'logins';
export const LOGINS_MAX = 2_000;
/** Half of their pool, because nodes make room without seeing each other's new logins. */
export const LOGINS_CHARS_MAX = MIB;
/** How long a node waits for the record of a login that another node has written. */
const CATCH_UP_MS = 2_000;
/** How long a login or logout waits for its write. */
const WRITE_WAIT_MS = 5_000;
const BATCH_CHARS = 64 * KIB;
/** Keeps a client that logs in again and again from flooding the metadata log. */
const WRITE_INTERVAL_MS = 50;
const RETRY_MS = 1_000;

/** The first part of a token: `login` after a password, and `sso` after single sign-on. */
export type LoginKind = 'login' | 'sso';

/** Part of the storage format. */
export type SharedLogin = Omit<Principal, 'address'> & { readonly expiresAt: number };

interface Changes {
  readonly version: number;
  readonly documents: readonly MetadataDocument[];
  /** Absent if `documents` is the whole namespace. */
  readonly deleted?: readonly string[];
}

/** A login, or with `json: null` a logout, that the metadata lacks. */
interface Unwritten {
  readonly json: string | null;
  /** It was part of a write, which may have succeeded even if it has timed out. */
  wasSent?: true;
  readonly onWritten?: (version: number) => void;
}

/** The keys to delete: the expired logins, and beyond a limit the oldest of the user who has the most of what is limited. */
export function surplusOf(documents: readonly MetadataDocument[], now: number): string[] {
  const surplus: string[] = [];
  const byUser = new Map<string, MetadataDocument[]>();
  const charsOf = (some: readonly MetadataDocument[]): number => some.reduce((sum, { json }) => sum + json.length, 0);
  for (const document of documents.toSorted((a, b) => a.version - b.version)) {
    const { user, expiresAt }: SharedLogin = JSON.parse(document.json);
    if (expiresAt <= now) surplus.push(document.key);
    else appendTo(byUser, user, document);
  }
  const trim = (sizeOf: typeof charsOf, limit: number): void => {
    const users = [...byUser.values()].map((logins) => ({ logins, size: sizeOf(logins) }));
    for (let total = users.reduce((sum, { size }) => sum + size, 0); total > limit; ) {
      const most = users.reduce((a, b) => (b.size > a.size ? b : a));
      const oldest = most.logins.shift() as MetadataDocument;
      surplus.push(oldest.key);
      most.size -= sizeOf([oldest]);
      total -= sizeOf([oldest]);
    }
  };
  trim(({ length }) => length, LOGINS_MAX);
  trim(charsOf, LOGINS_CHARS_MAX);
  return surplus;
}

export class SharedLogins {
  readonly #broker: Broker;
  readonly #stopping: AbortSignal;
  readonly #documents = new Map<string, MetadataDocument>();
  /** By key, oldest first. */
  readonly #unwritten = new Map<string, Unwritten>();
  #version = 0;
  #isWriting = false;

  constructor(broker: Broker, stopping: AbortSignal) {
    this.#broker = broker;
    this.#stopping = stopping;
  }

  /** Returns the token: the kind, the document's version or 0 if it is still unwritten, and a secret. */
  async add(kind: LoginKind, login: SharedLogin): Promise<string> {
    await this.#refresh();
    const secret = randomBytes(32).toString('base64url');
    const version = await this.#change(this.#keyOf(`${kind}.0.${secret}`), JSON.stringify(login));
    return `${kind}.${version}.${secret}`;
  }

  /** The login may have expired. */
  async find(token: string): Promise<SharedLogin | undefined> {
    await this.#catchUp(Number(token.split('.')[1]));
    const key = this.#keyOf(token);
    const json = (this.#unwritten.get(key) ?? this.#documents.get(key))?.json;
    return json ? JSON.parse(json) : undefined;
  }

  /** Includes those that have expired. */
  async list(): Promise<SharedLogin[]> {
    await this.#refresh();
    return this.#current().map(({ json }) => JSON.parse(json));
  }

  /** @throws CallboardError if other nodes may still accept the token. */
  async delete(token: string): Promise<void> {
    const key = this.#keyOf(token);
    if (this.#withdraw(key) || (await this.#change(key, null)) > 0) return;
    throw new CallboardError(
      'UNAVAILABLE',
      'the login has ended only on this node so far, because the metadata cannot be written',
    );
  }

  /** Includes the issuer after single sign-on, so that a change of provider ends those logins. */
  #keyOf(token: string): string {
    const [kind, , secret = ''] = token.split('.');
    const issuer = kind === 'sso' ? this.#broker.settings['oidc.issuer'] : 'password';
    return createHash('sha256').update(`${issuer} ${secret}`).digest('base64url');
  }

  /** The documents as they will be after this node's writes. */
  #current(): MetadataDocument[] {
    const version = this.#version + 1;
    return [
      ...[...this.#documents.values()].filter(({ key }) => !this.#unwritten.has(key)),
      ...[...this.#unwritten].flatMap(([key, { json }]) => (json === null ? [] : { key, json, version })),
    ];
  }

  /** Forgets a login that has never left this node. Returns whether it was one. */
  #withdraw(key: string): boolean {
    const change = this.#unwritten.get(key);
    return change !== undefined && change.json !== null && !change.wasSent && this.#unwritten.delete(key);
  }

  /** Resolves with the version that has the change, or with 0 if the write takes too long. */
  #change(key: string, json: string | null): Promise<number> {
    return new Promise((resolve) => {
      setTimeout(resolve, WRITE_WAIT_MS, 0).unref();
      this.#unwritten.set(key, { json, onWritten: resolve });
      if (!this.#isWriting) void this.#writeAll();
    });
  }

  async #writeAll(): Promise<void> {
    this.#isWriting = true;
    let hasFailed = false;
    while (this.#unwritten.size > 0 && !this.#stopping.aborted) {
      try {
        await this.#writeBatch();
        hasFailed = false;
      } catch (error) {
        const message = 'failed to store logins and logouts, which count only on this node so far; retrying';
        if (!hasFailed) this.#broker.host.logger.warn({ error: String(error) }, message);
        hasFailed = true;
      }
      await sleep(hasFailed ? RETRY_MS : WRITE_INTERVAL_MS, null, { ref: false });
    }
    this.#isWriting = false;
  }

  async #writeBatch(): Promise<void> {
    await this.#refresh();
    for (const key of surplusOf(this.#current(), brokerNow()))
      if (!this.#withdraw(key)) this.#unwritten.set(key, { json: null });
    const batch = this.#nextBatch();
    if (batch.size === 0) return;
    const writes = [...batch].map(([key, { json }]): DocumentWrite => ({ key, json }));
    const version = await this.#broker.writeDocuments(NAMESPACE, writes);
    await this.#catchUp(version);
    for (const [key, change] of batch) {
      if (this.#unwritten.get(key) === change) this.#unwritten.delete(key);
      change.onWritten?.(version);
    }
  }

  /** Deletions come first, because they make room. During an outage they can fill the batch, which bounds their number. */
  #nextBatch(): Map<string, Unwritten> {
    const batch = new Map<string, Unwritten>();
    let chars = 0;
    const all = [...this.#unwritten].sort(([, a], [, b]) => Number(a.json !== null) - Number(b.json !== null));
    for (const [key, change] of all) {
      if (chars >= BATCH_CHARS) break;
      chars += key.length + (change.json?.length ?? 0);
      change.wasSent = true;
      batch.set(key, change);
    }
    return batch;
  }

  async #catchUp(version: number): Promise<void> {
    const deadline = performance.now() + CATCH_UP_MS;
    await this.#refresh();
    while (this.#version < version && performance.now() < deadline)
      await this.#refresh(Math.ceil(deadline - performance.now()));
  }

  async #refresh(waitMs = 0): Promise<void> {
    const { version, documents, deleted } = await this.#broker.ask<Changes>('metadata-cache/0', {
      type: 'readDocuments',
      namespace: NAMESPACE,
      knownVersion: this.#version,
      changesOnly: true,
      waitMs,
    });
    if (version <= this.#version) return;
    this.#version = version;
    for (const key of deleted ?? this.#documents.keys()) this.#documents.delete(key);
    for (const document of documents) this.#documents.set(document.key, document);
    // A login whose write has timed out may be stored all the same. Writing it again could undo a logout on another node.
    for (const key of [...documents.map(({ key }) => key), ...(deleted ?? [])]) {
      const change = this.#unwritten.get(key);
      if (!change?.json) continue;
      this.#unwritten.delete(key);
      change.onWritten?.(version);
    }
  }
}
