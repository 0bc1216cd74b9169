/** The labelled metrics. Actors report them on request, so a series lasts as long as the state that it describes. */
import type { QueueReport } from '../queues/queue.ts';

export interface MetricDefinition {
  readonly kind: 'counter' | 'gauge' | 'histogram';
  readonly labels: readonly string[];
  readonly help: string;
}

const counter = (labels: string[], help: string): MetricDefinition => ({ kind: 'counter', labels, help });
const gauge = (labels: string[], help: string): MetricDefinition => ({ kind: 'gauge', labels, help });

/** Exported with the prefix `callboard_` and the label `node`. Counters also get the suffix `_total`. */
export const METRICS = {
  topic_enqueued_messages: counter(['topic'], 'Messages appended by partition leaders.'),
  topic_enqueued_bytes: counter(['topic'], 'Bytes appended by partition leaders.'),
  topic_dequeued_messages: counter(['topic'], 'Messages sent to consumers. A fetch counts whole batches.'),
  topic_dequeued_bytes: counter(['topic'], 'Bytes sent to consumers.'),
  topic_stored_bytes: gauge(['topic'], 'Size of the open partition replicas.'),
  topic_held_bytes: gauge(['topic', 'kind', 'holder'], 'Expired bytes whose deletion waits for this consumer.'),
  topic_recent_discards: gauge(
    ['topic'],
    'Unfinished messages that retention has deleted. Absent after an hour without any.',
  ),
  topic_remote_bytes: gauge(['topic', 'kind'], 'Size of the tier or the archive in the remote store.'),
  topic_remote_backlog_bytes: gauge(['topic'], 'Local bytes that are waiting for upload.'),
  undo_given_up: gauge(
    ['action', 'subject'],
    'Undo entries that were given up before their time, while they are listed.',
  ),
  protocol_connections: gauge(['protocol'], 'Open connections.'),
  protocol_enqueued_messages: counter(['protocol'], 'Messages received from clients, including rejected ones.'),
  protocol_enqueued_bytes: counter(['protocol'], 'Message bytes received from clients.'),
  protocol_dequeued_messages: counter(
    ['protocol'],
    'Messages sent to clients. Plugins and connectors count as the protocol plugin.',
  ),
  protocol_dequeued_bytes: counter(['protocol'], 'Message bytes sent to clients.'),
  protocol_unroutable_messages: counter(['protocol', 'outcome'], 'Messages without a queue: returned or dropped.'),
  user_produced_messages: counter(['user', 'protocol'], 'Messages accepted from the user.'),
  user_produced_bytes: counter(['user', 'protocol'], 'Bytes accepted from the user.'),
  user_consumed_messages: counter(['user', 'protocol'], 'Messages sent to the user. A fetch counts whole batches.'),
  user_consumed_bytes: counter(['user', 'protocol'], 'Bytes sent to the user.'),
  user_mqtt_pending_messages: gauge(['user'], "Messages waiting in the user's MQTT sessions. Absent if none are."),
  app_produced_messages: counter(['app'], "Messages accepted from the app's user."),
  app_produced_bytes: counter(['app'], "Bytes accepted from the app's user."),
  app_consumed_messages: counter(['app'], "Messages sent to the app's user. A fetch counts whole batches."),
  app_consumed_bytes: counter(['app'], "Bytes sent to the app's user."),
  app_refusals: counter(['app', 'code'], "Refusals of the app's user, and of plain users on the app's topics."),
  request_errors: counter(['protocol', 'code'], 'Requests, batches and messages that failed.'),
  request_duration_seconds: {
    kind: 'histogram',
    labels: ['protocol', 'request'],
    help: 'Time from decoding a request to its response, including the wait of a long poll.',
  },
  queue_parked_messages: gauge(['queue'], 'Messages that wait for an operator, or for a move that was refused.'),
  queue_recent_discards: gauge(
    ['queue'],
    'Messages that a damaged index, or the limits of a native queue, an MQTT session or the retained messages, have discarded. Absent after an hour without any.',
  ),
  queue_pending_messages: gauge(['queue'], 'Messages waiting for a delivery or a retry.'),
  queue_leased_messages: gauge(['queue'], 'Messages delivered and not settled yet.'),
  queue_dequeued_messages: counter(['queue'], 'Deliveries, including redeliveries.'),
  queue_acked_messages: counter(['queue'], 'Messages acknowledged.'),
  queue_retried_messages: counter(['queue'], 'Messages returned for another delivery.'),
  queue_dead_lettered_messages: counter(['queue'], 'Messages moved to a dead-letter topic.'),
  disk_used_ratio: gauge([], 'Used fraction of the data disk.'),
  remote_store_failing_seconds: gauge(
    [],
    'How long a request to the remote store has been failing. Absent if none is.',
  ),
  certificate_expiry_seconds: gauge(['setting'], 'Time until the certificate in use expires. Negative afterwards.'),
  shard_load_ratio: gauge(['shard'], 'Fraction of the last 10 to 20 s in which the thread of the shard has worked.'),
  heap_used_ratio: gauge(['shard'], 'Used fraction of the heap account. From 1 on, new things are refused.'),
  heap_used_bytes: gauge(['kind'], 'Estimated heap of each kind of state.'),
  heap_refusals: counter(['kind'], 'Things that were refused for lack of heap.'),
  heap_refusing_shards: gauge(['kind'], 'Shards that have logged such a refusal in the last two minutes.'),
  heap_forgotten_producers: counter([], 'Idle producers that a partition forgot for lack of heap.'),
  // The controller alone reports the following, for the whole cluster.
  app_state: gauge(['app', 'state'], '1 for the state of the app: ready, incomplete or deleting.'),
  app_full: gauge(['app'], '1 while the app refuses new messages because of its storedBytesMax.'),
  app_limit: gauge(['app', 'limit'], 'A limit of the app, such as storedBytesMax. Absent if there is none.'),
  app_partitions: gauge(['app'], "Partitions that count against the app's partitionsMax."),
  app_stored_bytes: gauge(['app'], "Bytes that count against the app's storedBytesMax."),
  dead_letter_messages: gauge(['topic'], 'Dead letters that are neither redriven nor discarded.'),
  group_members: gauge(['group'], 'Members of the consumer group.'),
  group_lag_messages: gauge(['group', 'topic'], 'Messages after the committed offsets.'),
  group_lag_seconds: gauge(['group', 'topic'], 'Age of the oldest message after the committed offsets.'),
  connector_failing: gauge(
    ['connector'],
    '1 while a connector is retrying, stalled, invalid or mismatched. Absent while it is paused.',
  ),
  connector_messages: counter(
    ['connector', 'outcome'],
    'Messages by outcome: written, filtered, dead_letters or missed.',
  ),
  plugin_up: gauge(['plugin'], '1 while the process of the plugin is running, also if the plugin is stalled.'),
  plugin_failing: gauge(['plugin'], '1 while an enabled plugin is down, has just crashed, or is stalled.'),
  plugin_stuck_actors: gauge(
    ['plugin', 'example'],
    'Keyed actors that have failed more than five times in a row, or wait for memory. The example is a key with its error.',
  ),
  plugin_restarts: counter(['plugin'], 'Failures of the plugin.'),
  plugin_memory_bytes: gauge(['plugin'], 'Resident memory of the plugin process.'),
  plugin_bypassed_batches: counter(['plugin'], 'Batches stored unchanged because the plugin was down.'),
  plugin_counter: counter(['plugin', 'name'], 'Counters that plugins report.'),
  plugin_gauge: gauge(['plugin', 'name'], 'Gauges that plugins report.'),
  backup_age_seconds: gauge([], 'Time since the last backup was finished. Absent before the first.'),
  mirror_lag_messages: gauge(['mirror', 'topic'], 'Offsets of the source that are not copied.'),
  mirror_lag_seconds: gauge(['mirror', 'topic'], "Time since the source's log ended where the copy ends."),
  mirror_offsets_age_seconds: gauge(['mirror'], 'Age of the oldest group offsets that a forced promotion would use.'),
  mirror_state_age_seconds: gauge(['mirror'], 'Age of the oldest state that a forced promotion would use.'),
  mirror_problems: gauge(['mirror', 'topic', 'cause'], 'Stopped partitions and other failures of the mirror.'),
  partitions_under_replicated: gauge([], 'Partitions with a replica that is missing or out of sync.'),
  partitions_unavailable: gauge([], 'Partitions without a leader or a quorum.'),
  partitions_moving: gauge([], 'Partitions that are moving to other nodes.'),
} as const satisfies Record<string, MetricDefinition>;

export type MetricName = keyof typeof METRICS;

/** Upper bounds of the latency buckets. One more bucket takes everything above. */
export const LATENCY_BOUNDS_MS = [0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 10_000];

/** A topic id as a label value is replaced by the topic's name. Values of the same series are added up. */
export type EmitMetric = (name: MetricName, labels: readonly (string | number)[], value: number) => void;

/** A histogram's samples have one more label value: the bucket's index, or `sum`. */
export type Sample = [name: MetricName, labels: readonly string[], value: number];

export function queueSamples(name: string, { ready, delayed, parked, leased, totals }: QueueReport): Sample[] {
  return [
    ['queue_pending_messages', [name], ready + delayed + parked],
    ['queue_leased_messages', [name], leased],
    ['queue_parked_messages', [name], parked],
    ['queue_dequeued_messages', [name], totals.delivered],
    ['queue_acked_messages', [name], totals.acked],
    ['queue_retried_messages', [name], totals.retried],
    ['queue_dead_lettered_messages', [name], totals.deadLettered],
  ];
}

/** The label value of the series that combines those beyond the limit. */
export const OTHER = '(other)';

const keyOf = (labels: readonly string[]): string => (labels.length === 1 ? (labels[0] as string) : labels.join('\0'));

/** Adds up samples of the same series, and limits the series of each metric. */
export class SampleSet {
  readonly #metrics = new Map<MetricName, Map<string, Sample>>();
  readonly #seriesMax: number;

  constructor(seriesMax: number) {
    this.#seriesMax = seriesMax;
  }

  add(name: MetricName, given: readonly string[], value: number): void {
    let series = this.#metrics.get(name);
    if (series === undefined) {
      series = new Map();
      this.#metrics.set(name, series);
    }
    const fits = series.size < this.#seriesMax || METRICS[name].kind === 'histogram' || series.has(keyOf(given));
    const labels = fits ? given : given.map(() => OTHER);
    const key = keyOf(labels);
    const known = series.get(key);
    if (known === undefined) series.set(key, [name, labels, value]);
    else known[2] = name === 'group_lag_seconds' ? Math.max(known[2], value) : known[2] + value;
  }

  /** The samples of each metric are adjacent. */
  get samples(): Sample[] {
    return ([] as Sample[]).concat(...[...this.#metrics.values()].map((series) => [...series.values()]));
  }
}
