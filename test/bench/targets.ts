/** The performance targets of `npm run bench`. */

/** Targets for the broker, as median ratios to the series' baseline. */
export interface Target {
  /** Minimum speed ratio. */
  readonly speed?: number;
  /** Maximum ratio of CPU per byte, or per request in series that count requests. */
  readonly cpu?: number;
  /** Maximum ack latency, in multiples of the machine's median fdatasync. */
  readonly p99?: number;
  readonly p999?: number;
}

/** Targets by series name. */
export const SERIES_TARGETS: Readonly<Record<string, Target>> = {
  'produce 1 MiB of 1 KiB, 1 → 1, fsync': { speed: 0.8, cpu: 1.5 },
  'produce 256 KiB of 1 KiB, 8 → 8, fsync': { speed: 0.8, cpu: 1.5 },
  'produce 1 MiB of 1 KiB, 1 → 1, interval': { speed: 0.85, cpu: 1.5 },
  'produce 256 KiB of 1 KiB, 8 → 8, interval': { speed: 0.85, cpu: 1.5 },
  'produce 16 KiB of 1 KiB, 8 → 8, fsync': { speed: 0.8, cpu: 1.5 },
  'consume 1 MiB of 1 KiB, 1 ← 1, from memory': { speed: 0.8 },
  'consume 256 KiB of 1 KiB, 8 ← 8, from memory': { speed: 0.8 },
  'single 1 KiB messages, 64 connections, fsync: 1,000 partitions against one': { speed: 0.5 },
  'latency 10,000/s of 1 KiB, fsync': { p99: 10, p999: 30 },
};

/** Upper bounds for start-up time and resource use. */
export const FOOTPRINT_TARGETS = {
  /** Relative to a bare Node process with the same number of workers. */
  startRatio: 2.5,
  /** Extra start-up time after a kill compared with a clean stop, with 10 GB of log. */
  startAfterKillMoreMs: 1_000,
  restRssMib: 150,
  restCpuPercent: 1,
  idleConnections: 10_000,
  idleConnectionsMib: 60,
  idlePartitions: 10_000,
  idlePartitionsMib: 300,
  idlePartitionsCreatedSeconds: 10,
} as const;

/** The ratios of rates that `bench disks` wants on each delayed disk. */
export const DISK_TARGETS = {
  /** Of `durability=interval` to itself on the disk without a delay. */
  intervalKeeps: 0.8,
  /** Of `durability=fsync` to each peer that also syncs. */
  fsyncAbove: 1,
} as const;
