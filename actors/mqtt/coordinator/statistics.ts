/** One coordinator's part of the `$SYS/broker` values. */

import type { PartitionId } from '../../../src/model/ids.ts';
import { LOAD_MINUTES, type MqttStatistics, type MqttTotals } from '../../../src/model/mqtt/reports.ts';
import type { TallyCommand } from '../contract.ts';
import { type Environment, RETAINED_COORDINATOR } from './environment.ts';
import type { Session, SessionStore } from './session.ts';

export class Statistics {
  readonly #environment: Environment;
  readonly #store: SessionStore;
  readonly #connected: ReadonlyMap<string, Session>;
  readonly #loads: Partial<Record<keyof MqttTotals, number[]>> = {};
  #sampled: MqttTotals;
  #sampledAt: number;
  #told = 0;
  /** Only at the retained store's coordinator: the clients of each coordinator, and the highest sum. */
  readonly #clients = new Map<PartitionId, number>();
  #maximum = 0;

  constructor(environment: Environment, store: SessionStore, connected: ReadonlyMap<string, Session>) {
    this.#environment = environment;
    this.#store = store;
    this.#connected = connected;
    this.#sampled = { ...environment.totals };
    this.#sampledAt = environment.host.context.monotonic();
  }

  /** Updates the loads, which are moving averages of the rates per minute, as in Mosquitto. */
  sample(): void {
    const { host, totals } = this.#environment;
    const minutes = (host.context.monotonic() - this.#sampledAt) / 60_000;
    for (const name of Object.keys(totals) as (keyof MqttTotals)[]) {
      const rate = (totals[name] - this.#sampled[name]) / minutes;
      this.#loads[name] = LOAD_MINUTES.map(
        (period, index) => rate + Math.exp(-minutes / period) * ((this.#loads[name]?.[index] ?? 0) - rate),
      );
    }
    this.#sampled = { ...totals };
    this.#sampledAt = host.context.monotonic();
    const connected = this.#connected.size;
    if (connected + this.#told > 0)
      this.#environment.ask(RETAINED_COORDINATOR, { op: 'tally', log: host.log, connected } satisfies TallyCommand);
    this.#told = connected;
  }

  tally(command: TallyCommand): void {
    const { totals } = this.#environment;
    if ('relayed' in command) {
      totals.received += command.relayed.messages;
      totals.receivedBytes += command.relayed.bytes;
      totals.receivedPayloadBytes += command.relayed.payloadBytes;
      return;
    }
    this.#clients.set(command.log, command.connected);
    this.#maximum = Math.max(
      this.#maximum,
      [...this.#clients.values()].reduce((sum, count) => sum + count, 0),
    );
  }

  report(retained: number): MqttStatistics {
    const { sessions, matcher } = this.#store;
    const connected: Record<number, number> = {};
    let queued = 0;
    for (const { link, queue } of sessions.values()) {
      queued += queue?.ready ?? 0;
      if (link !== null)
        connected[link.packetSender.address.node] = (connected[link.packetSender.address.node] ?? 0) + 1;
    }
    return {
      ...this.#environment.totals,
      sessions: sessions.size,
      connected,
      subscriptions: matcher.table.size,
      retained,
      queued,
      maximum: this.#maximum,
      loads: { ...this.#loads },
    };
  }
}
