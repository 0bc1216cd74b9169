/**
 * Keeps the records with the retain flag that may not be retained now, because their mapping's user lacks a right or the
 * retained topic is read-only. The first such record opens a **holding** for its prefix: a queue that all later records of
 * the prefix pass through, so that none overtakes an earlier one. An empty holding is deleted.
 *
 * An allowed record moves on to the retained store's queue. A refused one stays leased until it is allowed, or until a
 * newer record of its name replaces it. Once the holding's window is full of such leases, the later records of the prefix
 * wait in its backlog, which spills, and for which retention waits. Leases are not logged, so after a restart the records
 * are judged again in their order.
 *
 * Release 0.6.0 ignores the holdings, and so keeps their records without retaining them.
 */

import { assert } from '../../../src/base/assert.ts';
import { denyIndirect, denyMapping, onTopic } from '../../../src/core/access/indirect.ts';
import type { Consumer } from '../../../src/core/delivery/consumer.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import type { Delivery } from '../../../src/model/queues/queue.ts';
import { noteRefusal } from '../../delivery/refusals.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import { MQTT_EXTENSION, WITHHELD_SCOPE } from '../contract.ts';
import type { Environment } from './environment.ts';
import { RETAINED_QUEUE, type Sources } from './sources.ts';

interface Holding {
  readonly prefix: string;
  readonly handle: QueueHandle;
  readonly credit: Consumer['credit'];
  /** The leased record of each name. */
  readonly refused: Map<string, Pick<Delivery, 'topic' | 'position'>>;
  /** It may have records to judge. */
  isBusy: boolean;
}

const OWNER = 'withheld';
const SETTINGS = { deliveriesMax: -1, unackedMax: 1_000 };
/** A ban can end without a change of the rules. */
const CHECK_MS = 1_000;
/** Subscriptions wait for the backlog of the store's queue, so the holdings add to it only while it is shorter than this. */
const STORE_BACKLOG_MAX = 1_000;
/** A query waits at most this long for records that have been allowed again. */
const QUERY_MS_MAX = 500;
const POLL_MS = 10;

const bytesOf = (name: string): number => 200 + 2 * name.length;

export class WithheldRetained {
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #store: QueueHandle;
  /** By prefix. */
  readonly #holdings = new Map<string, Holding>();
  readonly #waiting: (() => void)[] = [];
  #checkedVersion = -1;

  /** @param store the retained store's queue. */
  constructor(environment: Environment, sources: Sources, store: QueueHandle) {
    this.#environment = environment;
    this.#sources = sources;
    this.#store = store;
    for (const handle of environment.host.queues()) {
      const { name, scope = '' } = handle.ref as { name: string; scope?: string };
      if (name === RETAINED_QUEUE && scope.startsWith(WITHHELD_SCOPE))
        this.#serve(scope.slice(WITHHELD_SCOPE.length), handle);
    }
  }

  /** Returns the queue for a record that is being routed: a holding, or the store's. */
  queueFor(name: string, topic: TopicId): QueueHandle {
    const { host } = this.#environment;
    const prefix = this.#sources.prefixTextOf(topic) ?? '';
    let holding = this.#holdings.get(prefix);
    if (holding === undefined) {
      if (this.#deny(name, topic) === null) return this.#store;
      const ref = { name: RETAINED_QUEUE, extension: MQTT_EXTENSION, scope: WITHHELD_SCOPE + prefix };
      const handle = host.declare(ref, SETTINGS, { evenIfFull: true });
      assert(handle.ok, 'the settings of a queue for withheld retained messages are invalid');
      holding = this.#serve(prefix, handle.value);
    }
    holding.isBusy = true;
    return holding.handle;
  }

  /** Calls back, in order, once the allowed records are in the store's queue, or after a short time. May call back at once. */
  whenMoved(then: () => void): void {
    const { host, security } = this.#environment;
    if (this.#checkedVersion !== security.version) for (const holding of this.#holdings.values()) this.#check(holding);
    this.#checkedVersion = security.version;
    if (this.#waiting.push(then) === 1) this.#poll(host.context.monotonic() + QUERY_MS_MAX);
  }

  #poll(deadline: number): void {
    const { host } = this.#environment;
    if (host.context.monotonic() < deadline && [...this.#holdings.values()].some(({ isBusy }) => isBusy))
      host.after(POLL_MS, () => this.#poll(deadline));
    else for (const then of this.#waiting.splice(0)) then();
  }

  /** Call when the store has worked off some of its backlog. */
  resume(): void {
    for (const holding of this.#holdings.values()) if (holding.isBusy) this.#grant(holding);
  }

  #serve(prefix: string, handle: QueueHandle): Holding {
    const holding: Holding = { prefix, handle, credit: { messages: 1, bytes: MIB }, refused: new Map(), isBusy: true };
    this.#holdings.set(prefix, holding);
    handle.isDerived = true;
    handle.subscribe({
      owner: OWNER,
      credit: holding.credit,
      deliver: (deliveries, stored) => {
        for (const [index, delivery] of deliveries.entries())
          this.#judge(holding, delivery, stored[index] as StoredMessage);
        this.#grant(holding);
      },
      drained: () => {
        holding.isBusy = false;
      },
      cancelled: () => {},
    });
    this.#checkLater(holding);
    return holding;
  }

  #judge(holding: Holding, { topic, position, tag }: Delivery, message: StoredMessage): void {
    const { host } = this.#environment;
    const { handle, refused } = holding;
    const name = this.#sources.nameOf(tag, message.key)?.text;
    if (name === undefined || this.#isUnmapped(holding, topic)) return void handle.remove(position);
    const older = refused.get(name);
    if (older !== undefined) {
      this.#forget(holding, name);
      handle.remove(older.position);
    }
    const denial = this.#deny(name, topic);
    if (denial === null) {
      this.#store.enqueue(message, { tag });
      handle.remove(position);
    } else {
      noteRefusal(host.context, 'retained', name, denial);
      refused.set(name, { topic, position });
      host.charge(bytesOf(name));
    }
  }

  /** Has the leased records judged again if the result would differ. */
  #check(holding: Holding): void {
    for (const [name, { topic, position }] of holding.refused) {
      if (!this.#isUnmapped(holding, topic) && this.#deny(name, topic) !== null) continue;
      this.#forget(holding, name);
      holding.handle.settle({ first: position, last: position, action: 'release' }, OWNER);
      holding.isBusy = true;
    }
    this.#grant(holding);
  }

  #checkLater(holding: Holding): void {
    const { host } = this.#environment;
    host.after(CHECK_MS, () => {
      if (holding.handle.isEmpty) {
        this.#holdings.delete(holding.prefix);
        host.delete(holding.handle);
      } else {
        this.#check(holding);
        this.#checkLater(holding);
      }
    });
  }

  #grant({ credit, handle }: Holding): void {
    Object.assign(credit, { messages: Math.max(0, STORE_BACKLOG_MAX - this.#store.ready), bytes: MIB });
    handle.wake();
  }

  #forget({ refused }: Holding, name: string): void {
    refused.delete(name);
    this.#environment.host.charge(-bytesOf(name));
  }

  #deny(name: string, topic: TopicId): Fault | null {
    const { host, security, options } = this.#environment;
    return (
      denyMapping(security, host.topics.get(topic), 'publish', { type: 'mqtt', name }) ??
      denyIndirect(security, undefined, [onTopic('write', options.retainedTopic)])
    );
  }

  /** Removing or changing a topic's prefix is the command that discards its withheld records. */
  #isUnmapped({ prefix }: Holding, topic: TopicId): boolean {
    return prefix !== '' && this.#environment.host.topics.get(topic)?.settings.mqttPrefix !== prefix;
  }
}
