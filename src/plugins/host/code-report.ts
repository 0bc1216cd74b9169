/** Tells the other nodes which version of each plugin's keyed actors this node has. See model/components/actor-code.ts. */
import type { Logger } from '../../../runtime/ports.ts';
import { ACTOR_CODE, type ActorCode, type NodeCode } from '../../model/components/actor-code.ts';
import { ADDED_PLUGINS } from '../../model/components/plugins.ts';
import { faultOf } from '../broker.ts';
import type { PluginList } from './plugin-list.ts';

/** A restore of the metadata can replace the report, so it is also compared while nothing changes here. */
const CHECK_MS = 10_000;
const RETRY_MS = 500;

export class CodeReport {
  readonly #pluginList: PluginList;
  readonly #logger: Logger;
  /** This node's code at the last update. */
  #checked = '';
  #checkAt = 0;
  #isUpdating = false;
  #isStarted = false;

  constructor(pluginList: PluginList, logger: Logger) {
    this.#pluginList = pluginList;
    this.#logger = logger;
  }

  /** Call once the shards are running. */
  start(): void {
    this.#isStarted = true;
    this.check();
  }

  /** Called every second, and when a plugin has changed. */
  check(): void {
    if (!this.#isStarted || this.#isUpdating || this.#pluginList.isStopped) return;
    const own = JSON.stringify(this.#codeOf({}));
    if (own === this.#checked && performance.now() < this.#checkAt) return;
    this.#checked = own;
    this.#isUpdating = true;
    void this.#update()
      .then(() => CHECK_MS, this.#retryMsAfter)
      .then((waitMs) => {
        this.#checkAt = performance.now() + waitMs;
        this.#isUpdating = false;
        this.check();
      });
  }

  readonly #retryMsAfter = (error: unknown): number => {
    const { retryable, message: reason } = faultOf(error);
    this.#logger[retryable ? 'debug' : 'warn']({ reason }, 'cannot report the versions of the keyed actors');
    return retryable ? RETRY_MS : CHECK_MS;
  };

  async #update(): Promise<void> {
    const pluginList = this.#pluginList;
    const { broker } = pluginList;
    await pluginList.reach((await broker.readDocuments(ADDED_PLUGINS, pluginList.addedVersion)).version);
    const key = String(broker.node);
    const stored = (await broker.readDocuments(ACTOR_CODE)).documents.find((one) => one.key === key)?.json ?? '{}';
    const json = JSON.stringify(this.#codeOf(JSON.parse(stored)));
    if (json === stored || pluginList.isStopped) return;
    await broker.writeDocuments(ACTOR_CODE, [{ key, json: json === '{}' ? null : json }]);
  }

  /** @param before applies to the plugins that have not loaded yet. */
  #codeOf(before: NodeCode): NodeCode {
    const entries = this.#pluginList.all.flatMap(({ manifest, hasLoaded, isDown }): [string, ActorCode][] => {
      const { name, declaration, actorVersion = 1 } = manifest;
      if (declaration?.kind !== 'actors') return [];
      const version = hasLoaded ? actorVersion : (before[name]?.version ?? actorVersion);
      return [[name, { version, ...(isDown && { isDown }) }]];
    });
    return Object.fromEntries(entries);
  }
}
