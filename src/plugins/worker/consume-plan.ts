/** A plugin's `consume` declaration with its defaults, and the names of the group and the topics that belong to it. */

import { type Declaration, declare, groupOfPlugin, readsTopic } from '../../model/components/components.ts';
import { actorTopicsOf } from '../../model/components/keyed-actors.ts';
import { pluginOfGroup } from '../../model/components/plugins.ts';
import { outcomeTopicsOf } from '../../model/queues/job.ts';
import { deadLetterTopicOf, retryTopicOf } from '../../model/queues/named-queue.ts';
import type { Backoff } from '../../model/queues/queue.ts';
import type { AnyPlugin } from './definition.ts';
import { backoffOf, listOf } from './definition.ts';

type Consume = NonNullable<AnyPlugin['consume']>;

const BATCH_MESSAGES_DEFAULT = 500;
const DELIVERIES_DEFAULT = 5;
export const BACKOFF_DEFAULT: Backoff = { type: 'exponential', initialMs: 100, maxMs: 30_000 };

export interface ConsumePlan extends Required<Pick<Consume, 'handle' | 'from' | 'batchMax' | 'deadLetterTopic'>> {
  readonly group: string;
  /** The declared topics and the retry topic, which gets redriven dead letters. */
  readonly patterns: readonly string[];
  readonly retryTopic: string;
  readonly isSingleton: boolean;
  /** Set if the plugin has a sink, in which case `handle` is not called. */
  readonly sink?: AnyPlugin['sink'];
  /** Set if the plugin has keyed actors, in which case `handle` is not called either. */
  readonly actors?: AnyPlugin['actors'];
  /** The plugin has a `singleton` beside its sink. */
  readonly hasSingleton?: boolean;
  readonly hasStore: boolean;
  readonly isTransactional: boolean;
  /** A plugin without a retry policy may rely on a restart to repair itself, such as to connect again. */
  readonly restartsOnFailure: boolean;
  readonly deliveriesMax: number;
  readonly backoff: Backoff;
  /** A wildcard leaves out the state and dead letters of plugins, which would feed the consumer its own output. */
  reads(topic: string): boolean;
}

export function namesOf(name: string, deadLetterTopic?: string) {
  const group = groupOfPlugin(name);
  return { group, retryTopic: retryTopicOf(group), deadLetterTopic: deadLetterTopic ?? deadLetterTopicOf(group) };
}

/** Undefined if the plugin has none of `consume`, `sink` and `actors`. */
export function planOf({ name, consume, sink, singleton, actors }: AnyPlugin): ConsumePlan | undefined {
  if (actors !== undefined) return actorPlanOf(name, actors);
  if (sink === undefined) return consume && consumePlanOf(name, consume);
  const { backoff = BACKOFF_DEFAULT, commit = 'offset' } = sink;
  const retry = { deliveriesMax: -1, backoff };
  return {
    ...consumePlanOf(name, { ...sink, retry, store: commit !== 'offset', handle: () => undefined }),
    sink,
    hasSingleton: singleton !== undefined,
  };
}

/** @param isConnector the plugin is the built-in one that runs a connector. */
export function declarationOf(plugin: AnyPlugin, isConnector: boolean): Declaration {
  const kind = plugin.actors === undefined ? 'plugin' : 'actors';
  return declare(isConnector ? 'connector' : kind, plugin.name, planOf(plugin));
}

function actorPlanOf(name: string, actors: NonNullable<AnyPlugin['actors']>): ConsumePlan {
  const { inbox, repartition, control } = actorTopicsOf(name);
  const { from, jobs = [], retry = true } = actors;
  const topics = [...listOf(from?.topics), ...jobs.flatMap(outcomeTopicsOf), inbox, control, repartition];
  const reading = { topics, from: from?.start ?? 'begin' };
  return { ...consumePlanOf(name, { ...actors, ...reading, retry, store: true, handle: () => undefined }), actors };
}

function consumePlanOf(name: string, consume: Consume): ConsumePlan {
  const { group, retryTopic, deadLetterTopic } = namesOf(name, consume.deadLetterTopic);
  const { from = 'begin', batchMax = BATCH_MESSAGES_DEFAULT } = consume;
  const retry = consume.retry ?? consume.deadLetterTopic !== undefined;
  const { deliveriesMax = DELIVERIES_DEFAULT, backoff = BACKOFF_DEFAULT } = typeof retry === 'object' ? retry : {};
  const patterns = [...listOf(consume.topics), retryTopic];
  return {
    handle: (messages, context) => consume.handle(messages, context),
    ...{ from, batchMax, deadLetterTopic, group, patterns, retryTopic },
    backoff: backoffOf(backoff) as Backoff,
    isSingleton: consume.singleton === true,
    hasStore: consume.store === true,
    isTransactional: consume.store === true || consume.exactlyOnce === true,
    restartsOnFailure: retry === false,
    deliveriesMax: retry === false || deliveriesMax < 0 ? Number.POSITIVE_INFINITY : deliveriesMax,
    reads: (topic) => readsTopic({ reads: patterns, deadLetterTopic }, topic),
  };
}

/** The state topic of the store that a topic's messages use. The retry topic has a store only in a singleton or a sink. */
export function stateTopicOf(
  { group, hasStore, isSingleton, retryTopic, sink, actors }: ConsumePlan,
  topic: string,
): string | null {
  if (!hasStore) return null;
  // As for a singleton, the name of the actors' state topic has no source in it.
  if (actors !== undefined)
    return [actorTopicsOf(pluginOfGroup(group)).repartition, ''].includes(topic) ? `${group}.state` : null;
  if (isSingleton) return `${group}.state`;
  return topic === retryTopic && sink === undefined ? null : `${group}.state.${topic}`;
}
