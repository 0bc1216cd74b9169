/** The state `stalled`, which plugins, connectors and mirrors have if their work does not advance. */

/** For how long work may wait without any progress. For plugins and connectors, this is the default of `plugin.stallMs`. */
export const STALL_MS = 30_000;

interface Status {
  readonly state: string;
  readonly stalledSince?: number;
}

/** Reverses {@link withoutStalledState}. */
export const withStalledState = <T extends Status>(status: T): T =>
  status.state === 'running' && status.stalledSince !== undefined ? { ...status, state: 'stalled' } : status;

/**
 * Clients up to 0.5.0 refuse a state that they do not know. So between nodes and in the native protocol, `stalled` is
 * sent as `running` with `stalledSince`.
 */
export const withoutStalledState = <T extends Status>(status: T): T =>
  status.state === 'stalled' ? { ...status, state: 'running' } : status;

/** The earliest of the times, as the field of a status. */
export function stalledSinceOf(times: readonly (number | undefined)[]): Pick<Status, 'stalledSince'> {
  const known = times.filter((time) => time !== undefined);
  return known.length === 0 ? {} : { stalledSince: known.reduce((one, other) => Math.min(one, other)) };
}
