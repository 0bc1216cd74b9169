/** The broker's time for code outside the actors, which get it from their context. */
import { uptime } from 'node:os';
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads';
import { BrokerTime, type MachineClock } from '../broker-time.ts';

const INHERITED = 'callboard.time';
/** hrtime has the same origin in every thread, but is slower to read. */
const ORIGIN_MS = Number(process.hrtime.bigint()) / 1e6 - performance.now();

const MACHINE: MachineClock = {
  now: () => Date.now(),
  monotonic: () => ORIGIN_MS + performance.now(),
  uptimeMs: () => 1_000 * uptime(),
};

export const createBrokerTime = (memory?: SharedArrayBuffer): BrokerTime => new BrokerTime(MACHINE, memory);

/** Nodes that are embedded in one process share its clock, so their services use the time of the latest one. */
const times = [createBrokerTime(getEnvironmentData(INHERITED) as SharedArrayBuffer | undefined)];

/** The machine's time, unless a node runs in this thread or has started it. */
export const brokerTime = (): BrokerTime => times.at(-1) as BrokerTime;

/** In Unix ms. Use `performance.now()` for a duration that is not stored. */
export const brokerNow = (): number => brokerTime().now();

/** For the dates of tokens and bans. See {@link BrokerTime.dateNow}. */
export const brokerDateNow = (): number => brokerTime().dateNow();

/** Applies to this thread and to the workers that it starts. Returns the function that ends that. */
export function useBrokerTime(time: BrokerTime): () => void {
  const publish = (): void => setEnvironmentData(INHERITED, brokerTime().memory);
  times.push(time);
  publish();
  return () => {
    if (times.includes(time)) times.splice(times.indexOf(time), 1);
    publish();
  };
}
