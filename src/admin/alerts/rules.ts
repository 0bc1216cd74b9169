/** Alert rules, and the values that they can watch. */

import { groupBy } from '../../base/collections.ts';
import { expiresSoon } from '../../model/access/certificates.ts';
import type { MetricName } from '../../model/activity/metrics.ts';
import type { ManualSection } from '../../model/manual/manual.ts';
import { type Holder, holderText } from '../../model/topics/holders.ts';
import type { ReplyOf } from '../../requests/request.ts';
import {
  diskUsed,
  gaugesOf,
  replicationOf,
  storeFailingSeconds,
  sum,
  totalLag,
  totalsBy,
} from '../monitoring/collect.ts';
import { APP_SERIES, appGauge, type Snapshot } from '../monitoring/sampler.ts';

/** A subject that is absent no longer exists, unless the list is incomplete. A null value is unknown. */
export interface Measurement {
  readonly values: ReadonlyMap<string, number | null>;
  readonly complete: boolean;
  /** Sentences for the text of an alert that fires. */
  readonly advice?: string | ((subject: string) => string);
}

interface MeasureKind {
  readonly unit: string;
  /** What to do if the value is too high. */
  readonly manual: ManualSection;
  read(snapshot: Snapshot): Measurement;
}

/** Errors that are the broker's fault, not the client's. */
const SERVER_ERRORS = [
  'INTERNAL',
  'STORAGE_FAILED',
  'DATA_DAMAGED',
  'DISK_FULL',
  'OVERLOADED',
  'TIMED_OUT',
  'NOT_ENOUGH_REPLICAS',
];

/** All events share one metadata document. */
const ERROR_CHARS_MAX = 200;

const ofCluster = (value: number | null): Measurement => ({ values: new Map([['cluster', value]]), complete: true });

const perNode =
  (measure: (status: ReplyOf<'node'>) => number) =>
  ({ nodes }: Snapshot): Measurement => ({
    values: new Map([...nodes].map(([node, reading]) => [`node-${node}`, reading && measure(reading.status)])),
    complete: true,
  });

/** The subjects name a node and the metric's first label, as in `node-1/shard-0`. */
const perNodeAndLabel =
  (metric: MetricName, measure: (total: number) => number, labelPrefix = '') =>
  ({ nodes }: Snapshot): Measurement => {
    const values = new Map<string, number>();
    for (const [node, reading] of nodes)
      for (const [label, total] of totalsBy(reading?.samples ?? [], metric))
        values.set(`node-${node}/${labelPrefix}${label}`, measure(total));
    return { values, complete: ![...nodes.values()].includes(null) };
  };

const groupLag =
  (unit: 'messages' | 'seconds') =>
  ({ groups }: Snapshot): Measurement => ({
    values: new Map(
      groups?.map(({ group, topics, isAbandoned }) => [group, isAbandoned ? 0 : topics && totalLag(topics)[unit]]),
    ),
    complete: groups !== null,
  });

/** The subjects are `mirror/topic`, and for problems `mirror/topic/cause` or `mirror/cause`. */
const ofMirrors = ({ samples, complete }: Snapshot, metric: MetricName): Measurement => ({
  values: totalsBy(
    samples.map(([name, labels, value]) => [
      name,
      name === metric ? [labels.filter(Boolean).join('/')] : labels,
      value,
    ]),
    metric,
  ),
  complete,
});

/** Names the consumer that keeps the most expired bytes in the cluster. */
function largestHolder({ samples }: Snapshot): Pick<Measurement, 'advice'> {
  const held = groupBy(
    samples.filter(([name]) => name === 'topic_held_bytes'),
    ([, labels]) => labels.join('\0'),
  );
  const sizes = [...held.values()].map((all) => ({ labels: all[0][1], bytes: sum(all.map(([, , value]) => value)) }));
  const [largest] = sizes.sort((a, b) => b.bytes - a.bytes);
  if (largest === undefined) return {};
  const [topic, kind, name] = largest.labels as readonly [string, Holder['kind'], string];
  return { advice: holderText({ kind, name }, topic) };
}

/** The controller reports the apps, so without its samples none is known to be gone. */
const knowsApps = ({ cluster, nodes }: Snapshot): boolean =>
  cluster.nodes.length === 0 || (cluster.quorum?.controller === cluster.node && !!nodes.get(cluster.node));

/** The subjects are such as `shop/storedBytesMax`, so that the notification names the limit. */
function appLimitPercent(snapshot: Snapshot): Measurement {
  const used = new Map([
    ['storedBytesMax', APP_SERIES.storedBytes(snapshot)],
    ['partitionsMax', appGauge('app_partitions')(snapshot)],
    ['produceRate', APP_SERIES.producedBytes(snapshot)],
    ['fetchRate', APP_SERIES.consumedBytes(snapshot)],
  ]);
  const values = new Map<string, number | null>();
  for (const [subject, size] of gaugesOf(snapshot.samples, 'app_limit')) {
    const [app = '', limit = ''] = subject.split('/');
    const value = used.get(limit)?.(app);
    if (value !== undefined) values.set(subject, value && (100 * value) / size);
  }
  return { values, complete: knowsApps(snapshot) };
}

/** The advice quotes one node's error, because the nodes usually have the same. */
function storeFailures(snapshot: Snapshot): Measurement {
  const [node, reading] = [...snapshot.nodes].find(([, reading]) => reading?.status.storeProblem) ?? [];
  const error = reading?.status.storeProblem?.error.slice(0, ERROR_CHARS_MAX);
  return { ...perNode(storeFailingSeconds)(snapshot), ...(error && { advice: `Node ${node} reports: ${error}` }) };
}

/** One alert names a few of them, because a shortage can take many. */
function undosGivenUp({ samples, complete }: Snapshot): Measurement {
  const actions = [...gaugesOf(samples, 'undo_given_up').keys()].map((action) => action.replace('/', ' '));
  const advice = `The broker needed the room, and has given up: ${actions.slice(-3).join(', ')}`.slice(
    0,
    ERROR_CHARS_MAX,
  );
  return actions.length === 0 ? ofCluster(complete ? 0 : null) : { ...ofCluster(actions.length), advice };
}

/** Nodes of release 0.6.0 lack these. */
export const NEWER_MEASURES = {
  parkedMessages: {
    unit: 'parked messages; see "callboard queue describe"',
    manual: 'docs/guides/troubleshooting.md#a-queue-is-stuck',
    read: ({ samples, complete }) => ({ values: totalsBy(samples, 'queue_parked_messages'), complete }),
  },
  discardedMessages: {
    unit: 'unfinished messages that a limit has discarded',
    manual: 'docs/reference/topic-settings.md#what-retention-waits-for',
    read: ({ samples, complete }) => ({
      values: new Map(
        (['topic', 'queue'] as const).flatMap((kind) =>
          Array.from(
            totalsBy(samples, `${kind}_recent_discards`),
            ([name, lost]) => [`${kind}/${name}`, lost] as const,
          ),
        ),
      ),
      complete,
    }),
  },
  undosGivenUp: {
    unit: 'actions that can no longer be undone; see "callboard undo list"',
    manual: 'docs/reference/undo.md#how-long-an-action-can-be-undone',
    read: undosGivenUp,
  },
  storeFailingSeconds: {
    unit: 'seconds of failures of the remote store',
    manual: 'docs/guides/remote-storage.md#when-something-fails',
    read: storeFailures,
  },
  stuckActors: {
    unit: 'actors that keep failing, and hold back their later messages',
    manual: 'docs/guides/operating-actors.md#finding-a-stuck-actor',
    read: ({ samples, complete }) => ({
      values: totalsBy(samples, 'plugin_stuck_actors'),
      complete,
      advice: (plugin) =>
        `One is ${samples.find(([name, labels]) => name === 'plugin_stuck_actors' && labels[0] === plugin)?.[1][1]}`,
    }),
  },
} satisfies Record<string, MeasureKind>;

export const MEASURES = {
  appLimitPercent: {
    unit: 'percent of this limit in use',
    manual: 'docs/guides/apps.md#limits',
    read: appLimitPercent,
  },
  appsFull: {
    unit: 'storage limit that refuses new messages',
    manual: 'docs/reference/symptoms.md#an-app-is-full',
    read: (snapshot: Snapshot): Measurement => ({
      values: gaugesOf(snapshot.samples, 'app_full'),
      complete: knowsApps(snapshot),
    }),
  },
  appRefusalsPerMinute: {
    unit: 'refusals per minute',
    manual: 'docs/guides/monitoring.md#refusals',
    read(snapshot: Snapshot): Measurement {
      const rateOf = APP_SERIES.refusals(snapshot);
      const apps = [...gaugesOf(snapshot.samples, 'app_full').keys()];
      const values = new Map(apps.map((app) => [app, snapshot.rates && 60 * (rateOf(app) ?? 0)]));
      return { values, complete: knowsApps(snapshot) };
    },
  },
  ...NEWER_MEASURES,
  lagMessages: {
    unit: 'messages of lag',
    manual: 'docs/guides/troubleshooting.md#a-group-falls-behind',
    read: groupLag('messages'),
  },
  lagSeconds: {
    unit: 'seconds of lag',
    manual: 'docs/guides/troubleshooting.md#a-group-falls-behind',
    read: groupLag('seconds'),
  },
  queuePending: {
    unit: 'pending messages',
    manual: 'docs/guides/troubleshooting.md#a-queue-is-stuck',
    read: ({ samples, complete }) => ({
      values: totalsBy(samples, 'queue_pending_messages'),
      complete,
    }),
  },
  deadLetters: {
    unit: 'unresolved dead letters',
    manual: 'docs/guides/queues.md#dead-letters',
    // An unavailable partition leaves its topic out.
    read: ({ samples, complete, cluster }) => ({
      values: totalsBy(samples, 'dead_letter_messages'),
      complete: complete && replicationOf(cluster).unavailable === 0,
    }),
  },
  diskUsedPercent: {
    unit: 'percent of its disk in use',
    manual: 'docs/guides/troubleshooting.md#the-disk-is-full',
    read: (snapshot) => ({ ...perNode((status) => 100 * diskUsed(status))(snapshot), ...largestHolder(snapshot) }),
  },
  shardsOutOfMemory: {
    unit: 'shards that refuse new things for lack of memory',
    manual: 'docs/reference/capacity.md#when-memory-is-full',
    // The subject names the limit, so that the notification does.
    read: perNodeAndLabel('heap_refusing_shards', (shards) => shards),
  },
  shardLoadPercent: {
    unit: 'percent load',
    manual: 'docs/guides/sizing.md#a-saturated-shard',
    read: perNodeAndLabel('shard_load_ratio', (ratio) => 100 * ratio, 'shard-'),
  },
  certificatesExpiring: {
    unit: 'certificate that expires within 14 days',
    manual: 'docs/guides/tls.md#renewing-a-certificate',
    read: perNodeAndLabel('certificate_expiry_seconds', (seconds) => Number(expiresSoon(1_000 * seconds))),
  },
  clockSkewSeconds: {
    unit: "seconds between its clock and the broker's time",
    manual: 'docs/guides/clocks.md#when-the-alert-fires',
    read: perNode(({ clockSkewMs }) => Math.round(Math.abs(clockSkewMs ?? 0) / 1_000)),
  },
  diskWriteMs: {
    unit: 'ms for a durable write',
    manual: 'docs/guides/slow-disks.md#when-a-disk-goes-bad',
    read: perNode(({ storage }) => storage.stallMs ?? storage.writeMs ?? 0),
  },
  errorsPerMinute: {
    unit: 'server errors per minute',
    manual: 'docs/guides/monitoring.md#refusals',
    read: ({ rates }) =>
      ofCluster(rates && 60 * sum(SERVER_ERRORS.map((code) => totalsBy(rates, 'request_errors', 1).get(code) ?? 0))),
  },
  underReplicatedPartitions: {
    unit: 'under-replicated partitions',
    manual: 'docs/guides/troubleshooting.md#a-node-is-down',
    read: ({ cluster }) => ofCluster(replicationOf(cluster).underReplicated),
  },
  unavailablePartitions: {
    unit: 'unavailable partitions',
    manual: 'docs/guides/troubleshooting.md#the-cluster-has-no-quorum',
    read: ({ cluster }) => ofCluster(replicationOf(cluster).unavailable),
  },
  nodesDown: {
    unit: 'nodes down',
    manual: 'docs/guides/troubleshooting.md#a-node-is-down',
    read: ({ cluster }) => ofCluster(cluster.nodes.filter(({ alive }) => !alive).length),
  },
  nodeImpairments: {
    unit: 'impairment',
    manual: 'docs/reference/cluster.md#partly-broken-nodes',
    read: ({ cluster }) => ({
      // The subject names the cause, so that the notification does.
      values: new Map(
        cluster.nodes.flatMap(({ node, impaired }) => (impaired ? [[`node-${node}/${impaired}`, 1]] : [])),
      ),
      complete: true,
    }),
  },
  setAsideFiles: {
    unit: 'files of set-aside records',
    manual: 'docs/guides/recovery.md#when-a-disk-goes-back-in-time',
    read: ({ cluster }) => ({
      values: new Map(cluster.nodes.map(({ node, setAside = 0 }) => [`node-${node}`, setAside])),
      complete: true,
    }),
  },
  mirrorProblems: {
    unit: 'problems; see "callboard mirror status"',
    manual: 'docs/reference/mirrors.md#problems',
    // The subject names the cause, so that the notification does.
    read: (snapshot) => ofMirrors(snapshot, 'mirror_problems'),
  },
  mirrorLagSeconds: {
    unit: 'seconds of lag',
    manual: 'docs/reference/mirrors.md#what-a-disaster-would-cost',
    read: (snapshot) => ofMirrors(snapshot, 'mirror_lag_seconds'),
  },
  backupAgeSeconds: {
    unit: 'seconds since the last backup',
    manual: 'docs/guides/backup.md#a-nightly-job',
    read: ({ samples }) => ofCluster(samples.find(([name]) => name === 'backup_age_seconds')?.[2] ?? null),
  },
  pluginsFailing: {
    unit: 'instances down or stalled',
    manual: 'docs/reference/symptoms.md#a-plugin-or-connector-fails',
    read: ({ samples, complete }) => {
      const up = totalsBy(samples, 'plugin_up');
      // A disabled plugin is neither up nor failing. Without a value, its alert clears at once.
      const values = [...totalsBy(samples, 'plugin_failing')].filter(
        ([name, count]) => count > 0 || up.get(name) !== 0,
      );
      return { values: new Map(values), complete };
    },
  },
  connectorsFailing: {
    unit: 'instances retrying, stalled, invalid or mismatched',
    manual: 'docs/reference/symptoms.md#a-plugin-or-connector-fails',
    read: ({ samples, complete }) => ({ values: totalsBy(samples, 'connector_failing'), complete }),
  },
} satisfies Record<string, MeasureKind>;

export type Measure = keyof typeof MEASURES;

/** The section for an alert of this measure. Its rule may have been deleted, or have a measure of a later release. */
export const sectionOfAlert = (measure: Measure | null | undefined): ManualSection =>
  (measure && MEASURES[measure]?.manual) ?? 'docs/guides/monitoring.md#built-in-alerts';

export interface AlertRule {
  readonly name: string;
  readonly measure: Measure;
  /** A group, queue, app, node, plugin or connector. A trailing `*` matches any ending. */
  readonly subject: string;
  readonly above: number;
  /** How long the value must stay above the threshold to fire, and at or below it to clear. */
  readonly forMs: number;
  readonly severity: 'warning' | 'critical';
  readonly enabled: boolean;
}

const rule = (
  name: string,
  measure: Measure,
  above: number,
  forMs: number,
  severity: AlertRule['severity'],
): AlertRule => ({ name, measure, subject: '*', above, forMs, severity, enabled: true });

export const DEFAULT_RULES: readonly AlertRule[] = [
  rule('consumer-lag', 'lagMessages', 100_000, 300_000, 'warning'),
  rule('queue-backlog', 'queuePending', 100_000, 300_000, 'warning'),
  rule('dead-letters', 'deadLetters', 0, 60_000, 'warning'),
  rule('queue-parked', 'parkedMessages', 0, 60_000, 'warning'),
  rule('messages-discarded', 'discardedMessages', 0, 0, 'warning'),
  rule('undo-given-up', 'undosGivenUp', 0, 0, 'warning'),
  rule('app-near-limit', 'appLimitPercent', 80, 60_000, 'warning'),
  rule('app-full', 'appsFull', 0, 0, 'critical'),
  rule('disk-space', 'diskUsedPercent', 90, 60_000, 'critical'),
  rule('disk-slow', 'diskWriteMs', 100, 120_000, 'warning'),
  rule('disk-stalled', 'diskWriteMs', 10_000, 0, 'critical'),
  rule('store-failing', 'storeFailingSeconds', 10, 0, 'critical'),
  rule('memory-full', 'shardsOutOfMemory', 0, 0, 'critical'),
  rule('shard-saturated', 'shardLoadPercent', 90, 300_000, 'warning'),
  rule('server-errors', 'errorsPerMinute', 10, 60_000, 'warning'),
  rule('missing-replicas', 'underReplicatedPartitions', 0, 60_000, 'warning'),
  rule('unavailable-partitions', 'unavailablePartitions', 0, 15_000, 'critical'),
  rule('node-down', 'nodesDown', 0, 60_000, 'critical'),
  rule('node-impaired', 'nodeImpairments', 0, 15_000, 'critical'),
  rule('records-set-aside', 'setAsideFiles', 0, 0, 'critical'),
  rule('certificate-expiring', 'certificatesExpiring', 0, 0, 'warning'),
  rule('clock-skewed', 'clockSkewSeconds', 1, 15_000, 'warning'),
  rule('mirror-failing', 'mirrorProblems', 0, 15_000, 'critical'),
  rule('mirror-lag', 'mirrorLagSeconds', 300, 60_000, 'warning'),
  rule('backup-overdue', 'backupAgeSeconds', 26 * 3_600, 0, 'warning'),
  rule('plugin-down', 'pluginsFailing', 0, 60_000, 'critical'),
  rule('actors-stuck', 'stuckActors', 0, 15_000, 'warning'),
  rule('connector-failing', 'connectorsFailing', 0, 15_000, 'critical'),
];

export const covers = ({ subject: pattern }: AlertRule, subject: string): boolean =>
  pattern.endsWith('*') ? subject.startsWith(pattern.slice(0, -1)) : subject === pattern;
