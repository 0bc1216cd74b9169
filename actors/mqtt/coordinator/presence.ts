/**
 * Reports what happens to this coordinator's clients: under `$SYS` through the relay, to this node's plugins, and to
 * `mqtt.eventsTopic`. A client has one coordinator, so its events keep their order wherever it connects.
 */

import { takeNext } from '../../../src/base/take-next.ts';
import type { HeapCharge } from '../../../src/model/budgets/heap-charge.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import { type DropReason, jsonOf, type MqttEvent, type MqttEventDetail } from '../../../src/model/mqtt/events.ts';
import { PROPERTY, textHeader } from '../../../src/records/properties.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import { relayAddress } from '../contract.ts';
import type { Environment } from './environment.ts';
import type { Session } from './session.ts';

interface Drops {
  /** The session's queue if it has a backlog, and how many messages it had dropped before. */
  queue: QueueHandle | null;
  before: number;
  reasons: Map<DropReason, { count: number; readonly topic: string | undefined }> | null;
}

const DROPS_MS = 1_000;
const RETRY_MS = 100;
/** Events that may wait for the topic. */
const UNSTORED_MAX = 20_000;
const EVENT_BYTES = 400;
const EVENTS_PER_MESSAGE = 500;
const HEADERS = [textHeader(PROPERTY.contentType, 'application/json')];

const bytesOf = (event: MqttEvent): number =>
  EVENT_BYTES + 2 * (event.clientId.length + event.username.length + ('filter' in event ? event.filter.length : 0));

export class Presence {
  readonly #environment: Environment;
  readonly #charge: HeapCharge;
  readonly #drops = new Map<Session, Drops>();
  /** In the order of the commits that they wait for. */
  #unannounced: MqttEvent[] = [];
  #unstored: MqttEvent[] = [];
  #isStoring = false;
  #isReportDue = false;

  constructor(environment: Environment) {
    this.#environment = environment;
    this.#charge = environment.host.openCharge();
  }

  emit({ client, user, peer }: Session, detail: MqttEventDetail): void {
    const { host, options, now } = this.#environment;
    const event: MqttEvent = {
      ...detail,
      clientId: client,
      username: peer?.username ?? user ?? '',
      node: peer?.node ?? host.context.node,
      at: now,
      connection: peer && { address: peer.address, version: peer.version, connectedAt: peer.connectedAt },
    };
    if (this.#unannounced.push(event) === 1) host.whenCommitted(() => this.#announce());
    if (options.eventsTopic !== '') this.#keep(event);
  }

  dropped(session: Session, reason: DropReason, topic?: string, count = 1): void {
    if (reason !== 'publish_denied') session.accountedSince = this.#environment.now;
    const all = this.#dropsOf(session);
    all.reasons ??= new Map();
    const drops = all.reasons.get(reason) ?? { count: 0, topic };
    drops.count += count;
    all.reasons.set(reason, drops);
  }

  /** Call before adding to a queue at its limit, which may then drop a message by itself. */
  watch(session: Session, queue: QueueHandle): void {
    const drops = this.#dropsOf(session);
    if (drops.queue !== null) return;
    drops.queue = queue;
    drops.before = queue.totals.dropped;
  }

  /** Call before a session loses its connection or ends. */
  reportDrops(session: Session): void {
    const drops = this.#drops.get(session);
    if (drops === undefined) return;
    const overflow = drops.queue === null ? 0 : drops.queue.totals.dropped - drops.before;
    if (overflow > 0) this.dropped(session, 'queue_full', undefined, overflow);
    this.#drops.delete(session);
    for (const [reason, { count, topic }] of drops.reasons ?? []) {
      if (reason !== 'publish_denied') this.#environment.totals.dropped += count;
      this.emit(session, { type: 'mqttDropped', reason, count, ...(topic !== undefined && { topic }) });
    }
  }

  #dropsOf(session: Session): Drops {
    const known = this.#drops.get(session);
    if (known !== undefined) return known;
    const drops = { queue: null, before: 0, reasons: null };
    if (!this.#isReportDue) this.#reportLater();
    this.#drops.set(session, drops);
    return drops;
  }

  #reportLater(): void {
    this.#isReportDue = true;
    this.#environment.host.after(DROPS_MS, () => this.#reportOldest(this.#drops.size));
  }

  #reportOldest(sessions: number): void {
    const count = Math.min(sessions, EVENTS_PER_MESSAGE);
    for (const session of takeNext(this.#drops.keys(), count)) this.reportDrops(session);
    if (count < sessions) this.#environment.host.whenCommitted(() => this.#reportOldest(sessions - count));
    else if (this.#drops.size > 0) this.#reportLater();
    else this.#isReportDue = false;
  }

  #announce(): void {
    const { host, services } = this.#environment;
    const all = this.#unannounced;
    this.#unannounced = [];
    for (let at = 0; at < all.length; at += EVENTS_PER_MESSAGE) {
      const events = all.slice(at, at + EVENTS_PER_MESSAGE);
      services.plugins?.emit(host.context, ...events);
      host.context.send(relayAddress(host.context.node, host.context.shard), { type: 'mqttEvents', events });
    }
  }

  #keep(event: MqttEvent): void {
    const { host } = this.#environment;
    const fits = !this.#isStoring || this.#charge.mayGrow(bytesOf(event));
    if (!fits) host.refusal('an event');
    if (this.#unstored.length >= UNSTORED_MAX || !fits) {
      host.context.count('mqtt_events_lost', 1);
      return;
    }
    this.#unstored.push(event);
    this.#charge.add(bytesOf(event));
    if (!this.#isStoring) this.#store();
  }

  /** Usually this runs in the step that made the change, and the two are committed together. */
  #store(): void {
    const { host, options } = this.#environment;
    const topic = host.topics.get(options.eventsTopic);
    if (topic !== undefined) {
      this.#moveTo(topic.id);
      return;
    }
    this.#isStoring = true;
    host.topics.ensure(options.eventsTopic, 1, {}, (created) => {
      if (created.ok) this.#moveTo(created.value.id);
      else host.after(10 * RETRY_MS, () => this.#store());
    });
  }

  #moveTo(topic: TopicId): void {
    const { host } = this.#environment;
    let count = 0;
    for (const event of this.#unstored) {
      const failure = host.mover.move({
        topic,
        key: Buffer.from(event.clientId),
        value: Buffer.from(jsonOf(event)),
        headers: HEADERS,
      });
      if (failure?.retryable) break;
      if (failure !== null) host.context.count('mqtt_events_lost', 1);
      this.#charge.add(-bytesOf(event));
      count++;
    }
    this.#unstored = this.#unstored.slice(count);
    this.#isStoring = this.#unstored.length > 0;
    if (this.#isStoring) host.after(RETRY_MS, () => this.#store());
  }
}
