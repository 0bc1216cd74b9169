/** Settings for a simulated cluster in which no node fails. Heartbeats would otherwise take much of its CPU time. */
export const RARE_HEARTBEATS = { 'cluster.heartbeatMs': 1_000, 'cluster.failureTimeoutMs': 10_000 } as const;
