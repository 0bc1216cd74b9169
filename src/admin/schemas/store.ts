/** Reads the schema registry from the cluster's documents, and applies changes one at a time across all nodes. */
import { setTimeout } from 'node:timers/promises';
import { CallboardError } from '../../client/errors.ts';
import { DOCUMENTS_CHARS_MAX, type MetadataDocument } from '../../model/metadata/documents.ts';
import { SCHEMAS_NAMESPACE } from '../../model/metadata/schemas.ts';
import type { Change } from '../../schemas/changes.ts';
import { documentWrite, Registry, RegistryError } from '../../schemas/registry.ts';
import type { Broker } from '../broker.ts';

/** Leaves room for accounts and other documents. */
const REGISTRY_CHARS_MAX = DOCUMENTS_CHARS_MAX / 2;
const ATTEMPTS_MAX = 50;
const CONFLICT_WAIT_MS_MAX = 50;

export class RegistryStore {
  readonly #broker: Broker;
  #registry = new Registry();
  #lastChange: Promise<unknown> = Promise.resolve();

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  async read(): Promise<Registry> {
    const request = { type: 'readDocuments', namespace: SCHEMAS_NAMESPACE, knownVersion: this.#registry.version };
    const { documents, version } = await this.#broker.ask<{ documents: MetadataDocument[]; version: number }>(
      'metadata-cache/0',
      request,
    );
    if (version > this.#registry.version) this.#registry = new Registry(documents, version);
    return this.#registry;
  }

  /** `decide` runs again if another node changed the registry first. */
  change<T>(decide: (registry: Registry) => Change<T> | Promise<Change<T>>): Promise<T> {
    const result = this.#lastChange.then(async () => {
      for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        const registry = await this.read();
        const change = await decide(registry);
        if (change.writes.length === 0 || (await this.#write(registry, change))) return change.result;
        await setTimeout(Math.random() * CONFLICT_WAIT_MS_MAX);
      }
      throw new RegistryError('storeFailed', 'Other nodes keep changing the registry; retry shortly');
    });
    this.#lastChange = Promise.allSettled([result]);
    return result;
  }

  async #write(registry: Registry, { writes }: Change<unknown>): Promise<boolean> {
    if (registry.chars >= REGISTRY_CHARS_MAX && writes.some(({ key, json }) => json !== null && !registry.has(key)))
      throw new RegistryError(
        'notPermitted',
        `The registry is full (${REGISTRY_CHARS_MAX} characters); delete subjects permanently`,
      );
    const guard = { ...documentWrite('lastId', '', registry.get('lastId', '') ?? 0), ifVersion: registry.version };
    try {
      await this.#broker.writeDocuments(SCHEMAS_NAMESPACE, [guard, ...writes]);
      return true;
    } catch (error) {
      if (error instanceof CallboardError && error.code === 'VERSION_CONFLICT') return false;
      throw error;
    }
  }
}
