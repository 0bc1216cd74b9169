/**
 * Renders `/metrics` as Prometheus text: the node's counters, labelled by shard, and standard process metrics. Values
 * are read at scrape time, so an idle node runs no timers for them.
 */
import { readdirSync } from 'node:fs';
import { type Family, PrometheusText } from './prometheus-text.ts';

export interface Metric {
  /** Lower-case words joined by `_`, `.` or `-`, without the `callboard_` prefix or the `_total` suffix. */
  readonly name: string;
  readonly kind: 'counter' | 'gauge';
  readonly help: string;
  /** The exported name, if several entries form one metric and differ only in their labels. */
  readonly metric?: string;
  readonly labels?: Readonly<Record<string, string>>;
  /** Indexed by shard. */
  readonly values: readonly number[];
}

/** Reading a process metric can fail if the process is out of file descriptors. It then keeps its previous value. */
const lastValues = new Map<string, number>();

export function shardMetrics(metrics: readonly Metric[]): string {
  const text = new PrometheusText();
  for (const family of processMetrics) {
    const value = attempt(family.read) ?? lastValues.get(family.name) ?? 0;
    lastValues.set(family.name, value);
    text.add(family, {}, value);
  }
  for (const { name: own, metric = own, labels, kind, help, values } of metrics) {
    const plain = `callboard_${metric.replaceAll(/[.-]/g, '_')}`;
    const name = kind === 'counter' && !plain.endsWith('_total') ? `${plain}_total` : plain;
    for (const [shard, value] of values.entries()) text.add({ name, kind, help }, { ...labels, shard }, value);
  }
  return text.toString();
}

interface ProcessMetric extends Family {
  /** Returns undefined if the platform does not provide the value. */
  read(): number | undefined;
}

/** Computed once, so that a clock adjustment does not look like a restart. */
const startedAt = Math.round((Date.now() - process.uptime() * 1000) / 1000);

/** These use the standard Prometheus process metric names. */
const processMetrics: readonly ProcessMetric[] = [
  {
    name: 'process_cpu_seconds_total',
    kind: 'counter',
    help: 'User and system CPU time of all threads, in seconds.',
    read: () => {
      const { user, system } = process.cpuUsage();
      return (user + system) / 1e6;
    },
  },
  {
    name: 'process_resident_memory_bytes',
    kind: 'gauge',
    help: 'Resident memory of the process.',
    read: () => process.memoryUsage.rss(),
  },
  {
    name: 'process_start_time_seconds',
    kind: 'gauge',
    help: 'Process start time, in seconds since the Unix epoch.',
    read: () => startedAt,
  },
  {
    name: 'process_open_fds',
    kind: 'gauge',
    help: 'Open file descriptors, on Linux.',
    read: () => (process.platform === 'linux' ? readdirSync('/proc/self/fd').length : undefined),
  },
];

function attempt(read: () => number | undefined): number | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
