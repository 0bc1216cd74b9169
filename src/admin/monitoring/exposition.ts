/** Renders a node's labelled metrics as Prometheus text. prom-client cannot export buckets that were counted elsewhere. */
import { LATENCY_BOUNDS_MS, METRICS, type Sample, SampleSet } from '../../model/metrics.ts';
import { type Broker, nullIfRefused } from '../broker.ts';
import { readGroups, readNode, readQueues, replicationOf } from './collect.ts';

export async function labelledMetrics(broker: Broker): Promise<string> {
  const { node, 'metrics.seriesMax': seriesMax } = broker.settings;
  const { status, samples } = await readNode(broker, node);
  const set = new SampleSet(seriesMax);
  for (const sample of samples) set.add(...sample);
  if (!broker.host.isController()) return render(set.samples, node);

  const [cluster, groups, queues] = await Promise.all([
    broker.call({ call: 'describeCluster' }),
    readGroups(broker, status).catch(nullIfRefused),
    readQueues(broker).catch(nullIfRefused),
  ]);
  for (const sample of queues ?? []) set.add(...sample);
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

const quote = (value = ''): string => `"${value.replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n')}"`;

/** Expects each histogram's buckets in ascending order, followed by its sum. */
export function render(samples: readonly Sample[], node: number): string {
  let text = '';
  let previous = '';
  let count = 0;
  for (const [metric, values, value] of samples) {
    const { kind, help, labels: names } = METRICS[metric];
    const name = `callboard_${metric}${kind === 'counter' ? '_total' : ''}`;
    if (name !== previous) text += `\n# HELP ${name} ${help}\n# TYPE ${name} ${kind}\n`;
    previous = name;
    const labels = [...names.map((label, index) => `${label}=${quote(values[index])}`), `node="${node}"`].join();
    if (kind !== 'histogram') text += `${name}{${labels}} ${value}\n`;
    else if (values.at(-1) === 'sum') {
      text += `${name}_sum{${labels}} ${value}\n${name}_count{${labels}} ${count}\n`;
      count = 0;
    } else {
      const boundMs = LATENCY_BOUNDS_MS[Number(values.at(-1))];
      count += value;
      text += `${name}_bucket{${labels},le="${boundMs === undefined ? '+Inf' : boundMs / 1_000}"} ${count}\n`;
    }
  }
  return text;
}
