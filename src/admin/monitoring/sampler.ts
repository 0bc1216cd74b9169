/** Takes snapshots of the whole cluster for alerts and the portal. All readers share them, so their number adds no load. */
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { LATENCY_BOUNDS_MS, METRICS, type MetricName, type Sample } from '../../model/activity/metrics.ts';
import type { ClusterStatus } from '../../requests/calls/cluster.ts';
import type { GroupReading } from '../../requests/monitoring.ts';
import { type Broker, nullIfRefused } from '../broker.ts';
import {
  gaugesOf,
  membersOf,
  type NodeReading,
  readBackupAge,
  readGroups,
  readNode,
  readQueues,
  sum,
  total,
  totalLag,
  totalsBy,
} from './collect.ts';
import { History, type TimeSeries } from './history.ts';
import { coalesced } from './reused.ts';

export interface Snapshot {
  readonly at: number;
  readonly cluster: ClusterStatus;
  readonly nodes: ReadonlyMap<number, NodeReading | null>;
  readonly groups: readonly GroupReading[] | null;
  readonly samples: readonly Sample[];
  /** Whether every node and queue coordinator contributed to `samples`. */
  readonly complete: boolean;
  /** The counters' increase per second since the previous snapshot; null in the first. */
  readonly rates: readonly Sample[] | null;
}

/** A snapshot is reused for at least this long, and longer if it was expensive. */
const REUSE_MS_MIN = 1_500;
const REUSE_MS_MAX = 30_000;
const REUSE_MS_PER_ITEM = 1;

const TOPIC_RATES = ['topic_enqueued_messages', 'topic_enqueued_bytes'] as const;

export class Sampler {
  readonly history = new History();
  /** Has only the topics with recent traffic, so that they cannot crowd out other series. */
  readonly #topicHistory = new History();
  readonly #broker: Broker;
  #latest: Snapshot | null = null;
  #latestAt = 0;
  #reuseMs = 0;
  readonly #takeShared = coalesced(() => this.#take());

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  async snapshot(ageMsMax = this.#reuseMs): Promise<Snapshot> {
    if (this.#latest !== null && performance.now() - this.#latestAt < ageMsMax) return this.#latest;
    return this.#takeShared();
  }

  /** A topic's messages or bytes per second, at the times of the cluster's own series. */
  topicSeries(topic: string, metric: (typeof TOPIC_RATES)[number]): TimeSeries {
    const all = this.history.get('messagesIn');
    const own = this.#topicHistory.get(`${metric}/${topic}`);
    const byTime = new Map(own.times.map((at, index) => [at, own.values[index]]));
    const absent = this.#topicHistory.isFull ? null : 0;
    const values = all.times.map((at, index) => (all.values[index] === null ? null : (byTime.get(at) ?? absent)));
    return { times: all.times, values };
  }

  #recordTopics({ at, rates }: Snapshot): void {
    const values = new Map(this.#topicHistory.activeKeys().map((key) => [key, 0]));
    for (const metric of TOPIC_RATES)
      for (const [topic, rate] of totalsBy(rates ?? [], metric)) if (rate > 0) values.set(`${metric}/${topic}`, rate);
    this.#topicHistory.record(at, values, true);
  }

  async #take(): Promise<Snapshot> {
    const broker = this.#broker;
    const cluster = await broker.call({ call: 'describeCluster' });
    const now = performance.now();
    const nodes = new Map(
      await Promise.all(
        membersOf(broker, cluster).map(
          async ({ node, reachable }) =>
            [node, reachable ? await readNode(broker, node).catch(nullIfRefused) : null] as const,
        ),
      ),
    );
    const local = nodes.get(cluster.node);
    // The coordinators would answer only once the disk resumes.
    const isStalled = Boolean(local?.status.storage.stallMs);
    const groups = local && !isStalled ? await readGroups(broker, local.status).catch(nullIfRefused) : null;
    const queues = isStalled ? null : await readQueues(broker).catch(nullIfRefused);
    const backupAge = await readBackupAge(broker).catch(nullIfRefused);
    const complete = queues !== null && nodes.size === [...nodes.values()].filter(Boolean).length;
    const samples = [...nodes.values()]
      .flatMap((reading) => reading?.samples ?? [])
      .concat(queues ?? [], backupAge ?? []);
    const before = this.#latest?.nodes;
    const seconds = (now - this.#latestAt) / 1_000;
    const rates = before ? [...nodes].flatMap(([node, reading]) => ratesOf(before.get(node), reading, seconds)) : null;
    const snapshot = { at: brokerNow(), cluster, nodes, groups, samples, complete, rates };
    this.#latest = snapshot;
    this.#latestAt = now;
    const items = samples.length + (local?.status.topics ?? 0) + 20 * (groups?.length ?? 0);
    this.#reuseMs = Math.min(REUSE_MS_MAX, Math.max(REUSE_MS_MIN, items * REUSE_MS_PER_ITEM));
    this.history.record(snapshot.at, chartValues(snapshot), groups !== null && complete);
    this.#recordTopics(snapshot);
    return snapshot;
  }
}

/** Derives something once from each snapshot, so that a request does not go through all samples again. */
export function perSnapshot<Derived>(derive: (snapshot: Snapshot) => Derived): (snapshot: Snapshot) => Derived {
  const known = new WeakMap<Snapshot, Derived>();
  return (snapshot) => {
    if (!known.has(snapshot)) known.set(snapshot, derive(snapshot));
    return known.get(snapshot) as Derived;
  };
}

/** The messages per second of the topics that have any, the busiest first. */
export const topicRatesOf = perSnapshot(({ rates }): ReadonlyMap<string, number> => {
  const busy = [...totalsBy(rates ?? [], 'topic_enqueued_messages')].filter(([, rate]) => rate > 0);
  return new Map(busy.sort(([, a], [, b]) => b - a));
});

function ratesOf(before: NodeReading | null | undefined, after: NodeReading | null, seconds: number): Sample[] {
  if (!before || !after) return [];
  const keyOf = ([name, labels]: Sample): string => [name, ...labels].join('\0');
  const increases = new Map<string, Sample>();
  for (const sample of after.samples) {
    const [name, labels, value] = sample;
    // A node of a later release may have further metrics.
    if (name in METRICS && METRICS[name].kind !== 'gauge')
      increases.set(keyOf(sample), [name, labels, value + (increases.get(keyOf(sample))?.[2] ?? 0)]);
  }
  for (const sample of before.samples) {
    const increase = increases.get(keyOf(sample));
    if (increase !== undefined) increase[2] -= sample[2];
  }
  return [...increases.values()].map(([name, labels, increase]) => [name, labels, Math.max(0, increase) / seconds]);
}

/** Interpolates within the bucket, as Prometheus does. Null if nothing was produced. */
function produceLatencyMs(rates: readonly Sample[], quantile: number): number | null {
  const produced = rates.filter(([, [, request, bucket]]) => request === 'produce' && bucket !== 'sum');
  const counts = [...totalsBy(produced, 'request_duration_seconds', 2).values()];
  let rank = quantile * sum(counts);
  for (const [bucket, count] of counts.entries()) {
    const low = LATENCY_BOUNDS_MS[bucket - 1] ?? 0;
    if (count > 0 && rank <= count) return low + (((LATENCY_BOUNDS_MS[bucket] ?? low) - low) * rank) / count;
    rank -= count;
  }
  return null;
}

export const totalsOf = ({ rates, samples, groups, nodes }: Snapshot) => ({
  messagesIn: rates && total(rates, 'topic_enqueued_messages'),
  messagesOut: rates && total(rates, 'protocol_dequeued_messages'),
  bytesIn: rates && total(rates, 'topic_enqueued_bytes'),
  bytesOut: rates && total(rates, 'protocol_dequeued_bytes'),
  errors: rates && total(rates, 'request_errors'),
  latencyP50: rates && produceLatencyMs(rates, 0.5),
  latencyP99: rates && produceLatencyMs(rates, 0.99),
  diskWriteMs: Math.max(
    0,
    ...[...nodes.values()].map((node) => node?.status.storage.stallMs ?? node?.status.storage.writeMs ?? 0),
  ),
  connections: total(samples, 'protocol_connections'),
  pending: total(samples, 'queue_pending_messages'),
  lag: groups && totalLag(groups.flatMap(({ topics, isAbandoned }) => (isAbandoned ? [] : (topics ?? [])))).messages,
});

type ByApp = (snapshot: Snapshot) => (app: string) => number | null;

const appRate =
  (metric: MetricName): ByApp =>
  ({ rates }) => {
    const totals = rates && totalsBy(rates, metric);
    return (app) => totals && (totals.get(app) ?? 0);
  };
export const appGauge =
  (metric: MetricName): ByApp =>
  ({ samples }) => {
    const gauges = gaugesOf(samples, metric);
    return (app) => gauges.get(app) ?? null;
  };

/** The figures of an app. Stored bytes are known only if it has a limit on them. */
export const APP_SERIES = {
  producedBytes: appRate('app_produced_bytes'),
  consumedBytes: appRate('app_consumed_bytes'),
  refusals: appRate('app_refusals'),
  storedBytes: appGauge('app_stored_bytes'),
};

/** Messages per second, by `connector/outcome`. */
function connectorRates({ samples, rates }: Snapshot): Map<string, number | null> {
  const found = new Map<string, number | null>();
  for (const key of gaugesOf(samples, 'connector_messages').keys()) found.set(key, rates && 0);
  for (const [name, labels, rate] of rates ?? [])
    if (name === 'connector_messages') found.set(labels.join('/'), (found.get(labels.join('/')) ?? 0) + rate);
  return found;
}

function chartValues(snapshot: Snapshot): Map<string, number | null> {
  const values = new Map(Object.entries(totalsOf(snapshot)));
  const apps = [...gaugesOf(snapshot.samples, 'app_full').keys()];
  for (const [key, read] of Object.entries(APP_SERIES)) {
    const figureOf = read(snapshot);
    for (const app of apps) values.set(`app/${app}/${key}`, figureOf(app));
  }
  for (const { group, topics } of snapshot.groups ?? [])
    values.set(`group/${group}`, topics && totalLag(topics).messages);
  for (const [key, rate] of connectorRates(snapshot)) values.set(`connector/${key}`, rate);
  for (const [queue, pending] of totalsBy(snapshot.samples, 'queue_pending_messages'))
    values.set(`queue/${queue}`, pending);
  return values;
}
