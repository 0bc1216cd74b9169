/** Logins that every node accepts. Each is a metadata document under the hash of its token, so the log holds no token. */

import { createHash, randomBytes } from 'node:crypto';
import { brokerNow } from '../../../../runtime/platform/broker-now.ts';
import { CallboardError } from '../../../client/errors.ts';
import { appendTo } from '../../../model/collections.ts';
import { FORMATS_DOCUMENTS, markerOf, notSupported } from '../../../model/features.ts';
import { MIB } from '../../../model/limits.ts';
import type { MetadataDocument } from '../../../model/metadata/documents.ts';
import type { Broker } from '../broker.ts';
import type { ProviderUser } from './claims.ts';

const NAMESPACE = 'logins';
export const SSO_LOGINS_MAX = 2_000;
/** Half of their pool, because concurrent logins make room without seeing each other. */
export const SSO_LOGINS_CHARS_MAX = MIB;
/** How long a node waits for the record of a login that another node has written. */
const CATCH_UP_MS = 2_000;

export interface SharedLogin extends ProviderUser {
  readonly otherGroups?: string;
  readonly expiresAt: number;
}

interface Changes {
  readonly version: number;
  readonly documents: readonly MetadataDocument[];
  /** Absent if `documents` is the whole namespace. */
  readonly deleted?: readonly string[];
}

/** The keys to delete before a new login: the expired ones, and at a limit the oldest of the user who has the most. */
export function surplusOf(documents: readonly MetadataDocument[], now: number): string[] {
  const surplus: string[] = [];
  const byUser = new Map<string, MetadataDocument[]>();
  let chars = 0;
  for (const document of documents.toSorted((a, b) => a.version - b.version)) {
    const { user, expiresAt }: SharedLogin = JSON.parse(document.json);
    if (expiresAt <= now) surplus.push(document.key);
    else {
      appendTo(byUser, user, document);
      chars += document.json.length;
    }
  }
  while (documents.length - surplus.length >= SSO_LOGINS_MAX || chars >= SSO_LOGINS_CHARS_MAX) {
    const most = [...byUser.values()].reduce((a, b) => (b.length > a.length ? b : a));
    const { key, json } = most.shift() as MetadataDocument;
    surplus.push(key);
    chars -= json.length;
  }
  return surplus;
}

export class SharedLogins {
  readonly #broker: Broker;
  readonly #documents = new Map<string, MetadataDocument>();
  #version = 0;

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  /** Returns the token: `sso`, the document's version and a secret. @throws CallboardError in a cluster with an earlier release. */
  async add(login: SharedLogin): Promise<string> {
    await this.#markFirstUse();
    await this.#refresh();
    const secret = randomBytes(32).toString('base64url');
    const version = await this.#broker.writeDocuments(NAMESPACE, [
      ...surplusOf([...this.#documents.values()], brokerNow()).map((key) => ({ key, json: null })),
      { key: this.#keyOf(secret), json: JSON.stringify(login) },
    ]);
    return `sso.${version}.${secret}`;
  }

  /** The login may have expired. */
  async find(token: string): Promise<SharedLogin | undefined> {
    const [, version, secret] = token.split('.');
    const deadline = performance.now() + CATCH_UP_MS;
    await this.#refresh();
    while (this.#version < Number(version) && performance.now() < deadline)
      await this.#refresh(Math.ceil(deadline - performance.now()));
    const document = this.#documents.get(this.#keyOf(secret));
    return document && JSON.parse(document.json);
  }

  /** Includes those that have expired. */
  async list(): Promise<SharedLogin[]> {
    await this.#refresh();
    return [...this.#documents.values()].map(({ json }) => JSON.parse(json));
  }

  async delete(token: string): Promise<void> {
    await this.#broker.writeDocuments(NAMESPACE, [{ key: this.#keyOf(token.split('.')[2]), json: null }]);
  }

  async #markFirstUse(): Promise<void> {
    const feature = 'singleSignOn';
    const marker = markerOf(feature);
    if ((await this.#broker.readDocuments(FORMATS_DOCUMENTS)).some(({ key }) => key === marker.key)) return;
    // This node must decide, because a controller of an earlier release accepts a marker that it does not know.
    const { isRaised } = await this.#broker.ask<{ isRaised: boolean }>('metadata-cache/0', {
      type: 'requireFormat',
      feature,
    });
    if (!isRaised) throw CallboardError.from(notSupported(feature, 'UNAVAILABLE'));
    await this.#broker.writeDocuments(FORMATS_DOCUMENTS, [marker]);
  }

  /** Includes the issuer, so that a change of provider ends all logins. */
  #keyOf(secret = ''): string {
    return createHash('sha256').update(`${this.#broker.settings['oidc.issuer']} ${secret}`).digest('base64url');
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
  }
}
