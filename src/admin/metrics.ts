/**
 * Renders `/metrics` as Prometheus text: the node's counters, labelled by shard, and standard process metrics. Values
 * are read at scrape time, so an idle node runs no timers for them.
 */
import { readdirSync } from 'node:fs';
import { Counter, Gauge, Registry } from 'prom-client';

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

/** A Prometheus registry that is refreshed on every scrape. */
export class Metrics {
  readonly #registry = new Registry();
  readonly #read: () => readonly Metric[];
  readonly #known = new Map<string, Counter | Gauge>();

  constructor(read: () => readonly Metric[]) {
    this.#read = read;
    for (const metric of processMetrics) this.#addProcessMetric(metric);
  }

  get contentType(): string {
    return this.#registry.contentType;
  }

  text(): Promise<string> {
    // Prometheus counters can only be incremented, so reset each metric and add its current value.
    for (const known of this.#known.values()) known.reset();
    for (const metric of this.#read()) this.#record(metric);
    return this.#registry.metrics();
  }

  #record(metric: Metric): void {
    const known = this.#known.get(metric.metric ?? metric.name) ?? this.#add(metric);
    metric.values.forEach((value, shard) => {
      known.inc({ ...metric.labels, shard: String(shard) }, value);
    });
  }

  #add({ name: own, metric, labels, kind, help }: Metric): Counter | Gauge {
    const name = metric ?? own;
    const plain = `callboard_${name.replaceAll(/[.-]/g, '_')}`;
    const options = { help, labelNames: [...Object.keys(labels ?? {}), 'shard'], registers: [this.#registry] };
    const added =
      kind === 'counter'
        ? new Counter({ ...options, name: plain.endsWith('_total') ? plain : `${plain}_total` })
        : new Gauge({ ...options, name: plain });
    this.#known.set(name, added);
    return added;
  }

  #addProcessMetric({ name, kind, help, read }: ProcessMetric): void {
    const options = { name, help, registers: [this.#registry] };
    if (kind === 'gauge') {
      new Gauge({
        ...options,
        collect() {
          const value = attempt(read);
          if (value !== undefined) this.set(value);
        },
      });
      return;
    }
    new Counter({
      ...options,
      collect() {
        this.reset();
        this.inc(read());
      },
    });
  }
}

interface ProcessMetric {
  readonly name: string;
  readonly kind: 'counter' | 'gauge';
  readonly help: string;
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

/** Reading a gauge can fail if the process is out of file descriptors. The scrape then reports its previous value. */
function attempt(read: () => number | undefined): number | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
