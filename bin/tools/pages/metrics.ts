/** Generates docs/reference/metrics.md from the definitions of the metrics and counters. */
import { nodeCounters } from '../../../actors/counters.ts';
import { type CounterDefinition, kernelCounters } from '../../../runtime/kernel/counters.ts';
import { METRICS, type MetricDefinition } from '../../../src/model/activity/metrics.ts';
import { code, fillTemplate, table } from './markdown.ts';

type Metric = readonly [name: string, MetricDefinition];

function served([name, definition]: Metric): Metric {
  const plain = name.replaceAll(/[.-]/g, '_');
  return [definition.kind === 'counter' && !plain.endsWith('_total') ? `${plain}_total` : plain, definition];
}

const counters: readonly CounterDefinition[] = [...kernelCounters, ...nodeCounters];

/** The metrics of each table, by the names that a node serves. */
export const SERVED_METRICS = {
  labelled: Object.entries(METRICS).map(served),
  counters: counters.map(({ name, metric = name, kind, labels = {}, help }) =>
    served([metric, { kind, labels: Object.keys(labels), help }]),
  ),
};

function tableOf(metrics: readonly Metric[]): string {
  const rows = metrics.map(([name, { kind, labels, help }]) => [code(name), kind, labels.map(code).join(', '), help]);
  // Counters that differ only in a label's value are one metric.
  const unique = new Map(rows.map((row) => [row[0] as string, row]));
  return table(
    ['Metric', 'Type', 'Labels', 'Meaning'],
    [...unique.keys()].sort().map((name) => unique.get(name) as string[]),
  );
}

export function metricsPage(): string {
  const tables: Record<string, string> = {
    labelled: tableOf(SERVED_METRICS.labelled),
    counters: tableOf(SERVED_METRICS.counters),
  };
  return fillTemplate('metrics.md', (placeholder) => tables[placeholder]);
}
