/** The built-in interceptor that checks records against the schemas of their topic and of their route targets. */
import { SCHEMAS_NAMESPACE } from '../../model/metadata/schemas.ts';
import { Registry, splitKey } from '../../schemas/registry.ts';
import { type CheckRecord, compileBinding } from '../../schemas/validator.ts';
import { type Broker, LONG_POLL_MS } from '../broker.ts';
import type { Plugin } from '../index.ts';
import { parseRoute } from './route-header.ts';

/** Leaves time to load a schema library and compile a large schema. */
const DEADLINE_MS = 15_000;

export class SchemaValidator {
  readonly #broker: Broker;
  readonly #checks = new Map<string, CheckRecord>();
  readonly #registry = new Registry();

  readonly definition: Plugin<unknown> = {
    // Plugins cannot have a name like this.
    name: '_schemas',
    deadlineMs: DEADLINE_MS,
    intercept: {
      topics: '*',
      onFailure: 'closed',
      handle: async (record, context) => {
        for (const topic of [record.topic, ...record.headers.flatMap((header) => parseRoute(header)?.topic ?? [])]) {
          const binding = this.#registry.get('topic', topic);
          if (binding === undefined) continue;
          if (!this.#checks.has(topic)) this.#checks.set(topic, await compileBinding(this.#registry, binding));
          const problem = this.#checks.get(topic)?.(record);
          if (!problem) continue;
          context.count('records_invalid');
          if (binding.onFailure === 'reject') return { reject: problem };
        }
        return undefined;
      },
    },
  };

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  /** Call before each batch, so that a schema can be used as soon as its registration has returned. */
  async catchUp(wanted: number): Promise<void> {
    while (this.#registry.version < wanted) {
      const update = await this.#broker.readDocuments(SCHEMAS_NAMESPACE, this.#registry.version, LONG_POLL_MS, true);
      this.#registry.apply(update);
      if (update.deleted === undefined) this.#checks.clear();
      for (const key of [...update.documents.map((document) => document.key), ...(update.deleted ?? [])]) {
        const [kind, name] = splitKey(key);
        if (kind === 'topic') this.#checks.delete(name);
        if (kind === 'subject') for (const topic of this.#registry.topicsBoundTo(name)) this.#checks.delete(topic);
      }
    }
  }
}
