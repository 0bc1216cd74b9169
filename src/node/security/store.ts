/** The main thread's copy of the policy, and writes to its documents. */
import { setTimeout } from 'node:timers/promises';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../../../actors/catalog/contract.ts';
import {
  type MetadataRequest,
  type MetadataResponse,
  metadataCacheAddress,
} from '../../../actors/metadata-cache/contract.ts';
import type { System } from '../../../runtime/threads/system.ts';
import { AUTH_NAMESPACE, Policy, type PolicyOptions } from '../../core/access/policy.ts';
import type { Allowance } from '../../model/access/access.ts';
import { APP_DOCUMENTS, type AppRecord, appKey } from '../../model/budgets/app.ts';
import type { NodeId } from '../../model/ids.ts';
import type { DocumentWrite } from '../../model/metadata/documents.ts';
import { Refusal } from '../../model/refusal.ts';

const POLL_MS = 20_000;
const RETRY_MS = 200;

export class PolicyStore {
  policy: Policy;
  readonly #system: System;
  readonly #node: NodeId;
  readonly #options: PolicyOptions;

  constructor(system: System, node: NodeId, options: PolicyOptions) {
    this.#system = system;
    this.#node = node;
    this.#options = options;
    this.policy = new Policy(options);
  }

  /** Returns a policy that includes every acknowledged change. Waits up to `waitMs` for a new one. */
  async read(waitMs = 0): Promise<Policy> {
    const { policy } = this;
    const response = await this.#documents(AUTH_NAMESPACE, { knownVersion: policy.version, changesOnly: true, waitMs });
    if (response.type === 'documents' && response.version > this.policy.version) {
      const { version, documents, deleted } = response;
      this.policy = new Policy(this.#options, version, documents, deleted && { policy, deleted });
    }
    return this.policy;
  }

  /**
   * Like {@link read}, for a shard that has just seen this version of the policy. A change is acknowledged only when every
   * shard has it, so a copy of the same version is current.
   */
  async readFor(shardVersion: number | undefined): Promise<Policy> {
    return shardVersion === this.policy.version ? this.policy : this.read();
  }

  /** Whether this is the user of an app that is not being deleted. */
  async isOfApp(user: string): Promise<boolean> {
    const response = await this.#documents(APP_DOCUMENTS);
    const app = response.type === 'documents' ? response.documents.find(({ key }) => key === appKey(user)) : undefined;
    return app !== undefined && (JSON.parse(app.json) as AppRecord).state !== 'deleting';
  }

  async #documents(namespace: string, since?: { knownVersion: number; changesOnly: true; waitMs: number }) {
    const request = { type: 'readDocuments', request: 0, namespace, ...since } as const;
    const response = await this.#system.ask<MetadataResponse, MetadataRequest>(
      metadataCacheAddress(this.#node, 0),
      request,
    );
    if (response.type === 'refused') throw new Refusal(response.fault.code, response.fault.message);
    return response;
  }

  async write(writes: readonly DocumentWrite[], allowance?: Allowance): Promise<void> {
    if (writes.length === 0) return;
    const response = await this.#system.ask<CatalogResponse, CatalogRequest>(catalogAddress(this.#node), {
      type: 'writeDocuments',
      request: 0,
      namespace: AUTH_NAMESPACE,
      writes,
      allowance,
    });
    if (response.type === 'refused') throw new Refusal(response.fault.code, response.fault.message);
    await this.read();
  }

  /** Keeps the copy current until the signal aborts. */
  async follow(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) await this.read(POLL_MS).catch(() => setTimeout(RETRY_MS, null, { ref: false }));
  }
}
