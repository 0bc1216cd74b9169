/** Counts the traffic of one listener's connections on a shard. One of them passes the counts on each second. */
import type { Task } from '../messaging/task.ts';
import { type Counts, STATISTICS, type StatisticsCommand, type StatisticsKey } from './contract.ts';
import { run } from './outcomes.ts';
import type { SessionServices } from './session-services.ts';

const REPORT_MS = 1_000;
const KEYS_MAX = 10_000;

export function* askStatistics(session: SessionServices, command: StatisticsCommand): Task<unknown> {
  return (yield* session.call({ call: 'queueCommand', extension: STATISTICS, scope: STATISTICS, command })).result;
}

export class Tally {
  readonly #counts = new Map<StatisticsKey, Counts>();
  /** The connection whose timer is running. */
  #reporter: SessionServices | null = null;

  add(session: SessionServices, key: StatisticsKey, messages: number, bytes: number): void {
    const counts = this.#counts.get(key);
    if (counts !== undefined) {
      counts.messages += messages;
      counts.bytes += bytes;
      counts.requests++;
    } else if (this.#counts.size < KEYS_MAX) this.#counts.set(key, { messages, bytes, requests: 1 });
    if (this.#reporter === null && session.connection.open) run(this.#reportLater(session));
  }

  /** Reports at once if the connection's timer would have. */
  closed(session: SessionServices): void {
    if (this.#reporter !== session) return;
    this.#reporter = null;
    const counts = [...this.#counts];
    this.#counts.clear();
    run(askStatistics(session, { type: 'add', counts }));
  }

  /** A connection that has crashed leaves the report to the next one. */
  stopped(session: SessionServices): void {
    if (this.#reporter === session) this.#reporter = null;
  }

  *#reportLater(session: SessionServices): Task {
    this.#reporter = session;
    yield* session.sleep(REPORT_MS);
    this.closed(session);
  }
}
