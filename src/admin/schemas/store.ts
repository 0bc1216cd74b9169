/** Reads the schema registry from the cluster's documents, and applies changes one at a time across all nodes. */
import { setTimeout } from 'node:timers/promises';
import { CallboardError } from '../../client/errors.ts';
import type { Principal } from '../../model/access/access.ts';
import { REGISTRY_CHARS_MAX } from '../../model/metadata/documents.ts';
import { SCHEMAS_NAMESPACE } from '../../model/metadata/schemas.ts';
import type { Change, Workspace } from '../../schemas/changes.ts';
import { Fingerprints } from '../../schemas/fingerprints.ts';
import { Layouts } from '../../schemas/layouts.ts';
import { documentWrite, Registry, RegistryError, type RegistryUpdate } from '../../schemas/registry.ts';
import type { Broker } from '../broker.ts';
import { SchemaCalls } from './schema-calls.ts';

const ATTEMPTS_MAX = 50;
const CONFLICT_WAIT_MS_MAX = 50;

export class RegistryStore {
  readonly #broker: Broker;
  readonly #registry = new Registry();
  readonly #fingerprints = new Fingerprints();
  readonly #calls: SchemaCalls;
  #lastChange: Promise<unknown> = Promise.resolve();

  constructor(broker: Broker) {
    this.#broker = broker;
    this.#calls = new SchemaCalls(broker.host.startSchemaProcess);
  }

  /** The result is the same object each time, so it can change while its user waits for something. */
  async read(): Promise<Registry> {
    const knownVersion = this.#registry.version;
    const request = { type: 'readDocuments', namespace: SCHEMAS_NAMESPACE, knownVersion, changesOnly: true };
    this.#registry.apply(await this.#broker.ask<RegistryUpdate>('metadata-cache/0', request));
    return this.#registry;
  }

  async workspaceOf({ user }: Principal): Promise<Workspace> {
    return { registry: await this.read(), fingerprints: this.#fingerprints, run: this.#calls.runnerFor(user) };
  }

  /** For one request. The schema process parses the schemas. */
  layoutsFor({ user }: Principal): Layouts {
    return new Layouts(
      () => this.read(),
      (source) => this.#calls.runnerFor(user)('layout', source),
    );
  }

  /** `decide` runs again if the registry changes before the result is stored. */
  async change<T>(caller: Principal, decide: (workspace: Workspace) => Change<T> | Promise<Change<T>>): Promise<T> {
    const propose = async () => {
      const workspace = await this.workspaceOf(caller);
      const { version, guardVersion } = workspace.registry;
      return { version, guardVersion, ...(await decide(workspace)) };
    };
    // The costly first attempt does not hold up other changes. Later ones find the results of its calls in the cache.
    let change = await propose();
    if (change.writes.length === 0) return change.result;
    const result = this.#lastChange.then(async () => {
      for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        if (change.version !== (await this.read()).version) change = await propose();
        if (change.writes.length === 0 || (await this.#write(caller, change))) return change.result;
        await setTimeout(Math.random() * CONFLICT_WAIT_MS_MAX);
      }
      throw new RegistryError('storeFailed', 'Other nodes keep changing the registry; retry shortly');
    });
    this.#lastChange = Promise.allSettled([result]);
    return result;
  }

  close(): void {
    this.#calls.close();
  }

  /** Returns false if the registry no longer has the version that the change was decided on. */
  async #write(
    caller: Principal,
    { writes, guardVersion, isRemoval, stored }: Change<unknown> & { guardVersion: number },
  ): Promise<boolean> {
    if (!isRemoval && this.#registry.chars >= REGISTRY_CHARS_MAX)
      throw new RegistryError(
        'notPermitted',
        `The registry is full (${REGISTRY_CHARS_MAX} characters); delete subjects permanently`,
      );
    const guard = { ...documentWrite('lastId', '', this.#registry.lastId), ifVersion: guardVersion };
    const own = this.#broker.host.security.allowance(caller);
    // A soft deletion is never refused, but what it leaves still counts against the user.
    const allowance = own && isRemoval ? { ...own, share: 1 } : own;
    try {
      await this.#broker.ask('catalog', {
        type: 'writeDocuments',
        namespace: SCHEMAS_NAMESPACE,
        writes: [guard, ...writes],
        allowance,
      });
      stored?.();
      return true;
    } catch (error) {
      if (error instanceof CallboardError && error.code === 'VERSION_CONFLICT') return false;
      throw error;
    }
  }
}
