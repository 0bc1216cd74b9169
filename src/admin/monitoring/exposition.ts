/** Renders a node's labelled metrics as Prometheus text. */
import { LATENCY_BOUNDS_MS, METRICS, type MetricName, type Sample, SampleSet } from '../../model/activity/metrics.ts';
import { type Broker, nullIfRefused } from '../broker.ts';
import { type Family, PrometheusText } from '../prometheus-text.ts';
import { readBackupAge, readGroups, readNode, readQueues, replicationOf } from './collect.ts';

export async function labelledMetrics(broker: Broker): Promise<string> {
  const { node, 'metrics.seriesMax': seriesMax } = broker.settings;
  const { status, samples } = await readNode(broker, node);
  const set = new SampleSet(seriesMax);
  for (const sample of samples) set.add(...sample);
  if (!broker.host.isController()) return render(set.samples, node);

  const [cluster, groups, queues, backupAge] = await Promise.all([
    broker.call({ call: 'describeCluster' }),
    readGroups(broker, status).catch(nullIfRefused),
    readQueues(broker).catch(nullIfRefused),
    readBackupAge(broker).catch(nullIfRefused),
  ]);
  for (const sample of [...(queues ?? []), ...(backupAge ?? [])]) set.add(...sample);
  const { underReplicated, unavailable, moving } = replicationOf(cluster);
  set.add('partitions_under_replicated', [], underReplicated);
  set.add('partitions_unavailable', [], unavailable);
  set.add('partitions_moving', [], moving);
  for (const { group, members, topics } of groups ?? []) {
    set.add('group_members', [group], members);
    for (const { topic, messages, seconds } of topics ?? []) {
      set.add('group_lag_messages', [group, topic], messages);
      set.add('group_lag_seconds', [group, topic], seconds);
    }
  }
  return render(set.samples, node);
}

/** Expects each histogram's buckets in ascending order, followed by its sum. */
export function render(samples: readonly Sample[], node: number): string {
  const text = new PrometheusText();
  let count = 0;
  const families: Partial<Record<MetricName, Family>> = {};
  for (const [metric, values, value] of samples) {
    const { kind, help, labels: names } = METRICS[metric];
    families[metric] ??= { name: `callboard_${metric}${kind === 'counter' ? '_total' : ''}`, kind, help };
    const family = families[metric];
    const labels: Record<string, string | number> = {};
    for (const [index, label] of names.entries()) labels[label] = values[index] ?? '';
    labels.node = node;
    if (kind !== 'histogram') text.add(family, labels, value);
    else if (values.at(-1) === 'sum') {
      text.add(family, labels, value, '_sum');
      text.add(family, labels, count, '_count');
      count = 0;
    } else {
      const boundMs = LATENCY_BOUNDS_MS[Number(values.at(-1))];
      count += value;
      text.add(family, { ...labels, le: boundMs === undefined ? '+Inf' : boundMs / 1_000 }, count, '_bucket');
    }
  }
  return text.toString();
}
