/** A shard's view of the node's plugins and schema bindings, and its way to call them. */

import type { ArenaRef, Context } from '../../runtime/actor.ts';
import type { Asker } from '../../runtime/ask.ts';
import { encodeFailed, FAILED_RECORD_HINT } from '../../src/model/components/failed-records.ts';
import {
  ADDED_PLUGINS,
  type BrokerEvent,
  matchesTopic,
  type NamedInterceptor,
  type PluginHooks,
  pluginOfInput,
  type RecordOrigin,
} from '../../src/model/components/plugins.ts';
import { type Fault, fault, ok, type Result } from '../../src/model/faults.ts';
import { SCHEMAS_NAMESPACE, schemaDocumentKey } from '../../src/model/metadata/schemas.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import {
  INTERCEPT_MS_MAX,
  type InterceptCall,
  type PluginCallFields,
  type PluginGatewayRequest,
  type PluginOutcome,
  type PluginResult,
  pluginGatewayAddress,
  type Rejection,
} from './contract.ts';

const KAFKA_RECORD_ERRORS_MAX = 100;

const textOf = ([at, reason]: Rejection): string => `record ${at}: ${reason}`;

/** A verdict refuses the whole batch. After mere failures, the producer may send the other records again. */
function rejectionFault(rejections: readonly Rejection[], { protocol }: RecordOrigin): Fault {
  const verdict = rejections.find(([, , isFailure]) => !isFailure);
  const named = rejections
    .slice(0, protocol === 'kafka' ? KAFKA_RECORD_ERRORS_MAX : 1)
    .map((one) => ({ at: one[0], why: 'unsound', message: textOf(one) }) as const);
  return {
    ...fault('REJECTED_RECORD', textOf(verdict ?? (rejections[0] as Rejection))),
    records: { count: rejections.length, named },
    ...(!verdict && { hint: FAILED_RECORD_HINT, failedRecords: encodeFailed(rejections.map(([at]) => at)) }),
  };
}

export class ShardPlugins {
  readonly #metadata: ShardMetadata;
  readonly hooks: () => PluginHooks;

  constructor(metadata: ShardMetadata, hooks: () => PluginHooks) {
    this.#metadata = metadata;
    this.hooks = hooks;
  }

  /** False if no topic can have an interceptor or a schema, which spares the check of each topic. */
  get mayIntercept(): boolean {
    const { loaded, documents } = this.#metadata;
    if (!loaded || documents.version(SCHEMAS_NAMESPACE) > 0) return true;
    const { intercepts, addedVersion } = this.hooks();
    return intercepts.length > 0 || documents.version(ADDED_PLUGINS) > addedVersion;
  }

  /** The time to add to the timeout of a request that publishes single messages. */
  get interceptMs(): number {
    return this.hooks().intercepts.length > 0 ? INTERCEPT_MS_MAX : 0;
  }

  /** Until the host knows the added plugins, any topic may have an interceptor. */
  get isHostBehind(): boolean {
    return this.#metadata.documents.version(ADDED_PLUGINS) > this.hooks().addedVersion;
  }

  intercepts(topic: string): boolean {
    return this.hooks().intercepts.some((one) => matchesTopic(one, topic) || pluginOfInput(topic) !== undefined);
  }

  /** The interceptors of these topics that guard moves. Null while the host is behind. */
  guardsOf(topics: readonly string[]): NamedInterceptor[] | null {
    if (this.isHostBehind) return null;
    const { intercepts, guardMoves, names } = this.hooks();
    return intercepts.flatMap((patterns, index) =>
      guardMoves[index] && topics.some((topic) => matchesTopic(patterns, topic))
        ? { name: names[index] as string, patterns }
        : [],
    );
  }

  /** The plugins that may route the topic's records. Null while the host is behind. */
  routersOf(topic: string): string[] | null {
    if (this.isHostBehind) return null;
    return this.hooks().routers.flatMap(({ name, patterns }) => (matchesTopic(patterns, topic) ? name : []));
  }

  /** Returns null if publishes to the topic are stored as they are. */
  interceptCall(topic: string, independent: boolean, fromPlugin = false): InterceptCall | null {
    const { documents } = this.#metadata;
    const hasSchema = documents.get(SCHEMAS_NAMESPACE, schemaDocumentKey('topic', topic)) !== undefined;
    const addedVersion = documents.version(ADDED_PLUGINS);
    const isHostBehind = !fromPlugin && this.isHostBehind;
    if (!hasSchema && !isHostBehind && (fromPlugin || !this.intercepts(topic))) return null;
    const registryVersion = documents.version(SCHEMAS_NAMESPACE);
    const call = { kind: 'intercept', topic, independent, fromPlugin, hasSchema, registryVersion } as const;
    return isHostBehind ? { ...call, addedVersion } : call;
  }

  /** Takes ownership of the arena reference. */
  call<T>(actor: Asker, fields: PluginCallFields, deadline: number, then: (outcome: PluginOutcome<T>) => void): void {
    actor.ask<PluginGatewayRequest, PluginResult<T>>(
      pluginGatewayAddress(this.#metadata.node),
      { type: 'pluginCall', ...fields },
      (response) => then(response.type === 'refused' ? { result: { ok: false, fault: response.fault } } : response),
      deadline,
    );
  }

  /** Takes ownership of the arena reference. `then` gets the rewritten batch, or undefined if no record has changed. */
  interceptBatch(
    actor: Asker,
    intercept: InterceptCall,
    origin: RecordOrigin,
    batch: Uint8Array,
    arenaRef: ArenaRef | undefined,
    deadline: number,
    then: (result: Result<Uint8Array | undefined>) => void,
  ): void {
    const call = { ...intercept, origins: [[0, origin]] } as const;
    const fields = arenaRef ? { call, bytes: batch, arenaRef } : { call, payload: batch };
    this.call<readonly Rejection[]>(actor, fields, deadline, ({ result, batch: rewritten }) => {
      if (result.ok && result.value.length > 0) then({ ok: false, fault: rejectionFault(result.value, origin) });
      else then(result.ok ? ok(rewritten) : result);
    });
  }

  /** Events are best effort: one is dropped if the gateway's mailbox is full. */
  emit(context: Pick<Context, 'send' | 'node'>, ...events: readonly BrokerEvent[]): void {
    if (this.hooks().events)
      context.send(pluginGatewayAddress(context.node), {
        type: 'pluginNotice',
        call: { kind: 'events', events },
      });
  }
}
