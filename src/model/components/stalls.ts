/** The state `stalled`, which plugins, connectors and mirrors have if their work does not advance. */

/** For how long work may wait without any progress. For plugins and connectors, this is the default of `plugin.stallMs`. */
export const STALL_MS = 30_000;

interface Status {
  readonly state: string;
  readonly stalledSince?: number;
}

/** A host reports the state of its process, which is `running` while the work stalls. */
export const withStalledState = <T extends Status>(status: T): T =>
  status.state === 'running' && status.stalledSince !== undefined ? { ...status, state: 'stalled' } : status;

/** The earliest of the times, as the field of a status. */
export function stalledSinceOf(times: readonly (number | undefined)[]): Pick<Status, 'stalledSince'> {
  const known = times.filter((time) => time !== undefined);
  return known.length === 0 ? {} : { stalledSince: known.reduce((one, other) => Math.min(one, other)) };
}
