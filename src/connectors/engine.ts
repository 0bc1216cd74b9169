/** What both directions of a running connector share: its rule, its sandbox and the context of its kind. */
import { setTimeout } from 'node:timers/promises';
import { namesOfConnector } from '../model/components/connectors.ts';
import type { ActorContext } from '../plugins/index.ts';
import type { Settings } from '../settings/settings.ts';
import type { Definition } from './definition.ts';
import type { ConnectorContext } from './kind.ts';
import { Expression } from './map/expression.ts';
import { Sandbox } from './map/sandbox.ts';
import { inputOf } from './record.ts';
import { Rule } from './rule.ts';

/** A node that does not answer must not hold up the sender. */
const TELL_MS_MAX = 1_000;

export class Engine {
  readonly definition: Definition;
  readonly rule: Rule;
  readonly #settings: Settings;
  readonly #sandbox: Sandbox;

  static async create(definition: Definition, settings: Settings): Promise<Engine> {
    const sandbox = new Sandbox(definition.mapDeadlineMs);
    const rule = await Rule.compile(definition, sandbox, namesOfConnector(definition.name).retryTopic);
    return new Engine(definition, settings, sandbox, rule);
  }

  constructor(definition: Definition, settings: Settings, sandbox: Sandbox, rule: Rule) {
    this.definition = definition;
    this.rule = rule;
    this.#settings = settings;
    this.#sandbox = sandbox;
  }

  contextOf(context: ActorContext<never, unknown>): ConnectorContext {
    const { log, now, state, count, gauge, topic, clusterId, expiryGraceMs } = context;
    return {
      clusterId,
      expiryGraceMs,
      isCompacted: async (name) => (await context.readTopic(name))?.isCompacted ?? false,
      async tellSources(message) {
        const { plugin } = namesOfConnector('*');
        const sent = (await context.nodes()).map((node) => context.send<unknown>({ plugin, node }, message));
        await Promise.race([Promise.all(sent), setTimeout(TELL_MS_MAX, null, { ref: false })]);
      },
      ...{ name: this.definition.name, settings: this.#settings, log, now, state, count, gauge, findTopic: topic },
      compile: async (text) => {
        const expression = await Expression.compile(text, { takesAnyValue: true, isKey: true });
        return (records) => expression.evaluate(records.map(inputOf), this.#sandbox);
      },
    };
  }

  /** The text of an error or a reason, without secrets. */
  describe(error: unknown): string {
    return this.definition.secrets.describe(error);
  }

  /** Removes secrets from the error before it is shortened, which could leave part of one unrecognized. */
  async guard<T>(work: () => T | Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      const { retryAfterMs } = (error ?? {}) as { retryAfterMs?: number };
      throw Object.assign(new Error(this.describe(error)), { retryAfterMs });
    }
  }

  close(): void {
    this.#sandbox.close();
  }
}
