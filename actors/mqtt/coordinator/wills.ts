/** Will messages (section 3.1.2.5). A will is logged before the CONNACK, and published exactly once. */

import { recordedUser } from '../../../src/core/access/indirect.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { storageRefusal } from '../../../src/model/budgets/app-storage.ts';
import type { HeapCharge } from '../../../src/model/budgets/heap-charge.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { PartitionIndex, TopicId } from '../../../src/model/ids.ts';
import { keyOf, mappingOf } from '../../../src/model/mqtt/mapping.ts';
import { partitionOfClient, RETAINED_PARTITION } from '../../../src/model/mqtt/partitions.ts';
import type { ApplicationMessage } from '../../../src/protocols/mqtt/packets.ts';
import { encodeProperties } from '../../../src/protocols/mqtt/properties.ts';
import { headersOf } from '../../../src/protocols/mqtt/records.ts';
import { noteRefusal } from '../../delivery/refusals.ts';
import { mqttOrigin } from '../../plugins/origin.ts';
import type { ClaimCommand, ConnectCommand, WillAction } from '../contract.ts';
import { authorizePublish } from '../rights.ts';
import { Deadlines } from './deadlines.ts';
import { type Environment, RETAINED_COORDINATOR } from './environment.ts';
import type { Handover } from './handover.ts';
import type { Sources } from './sources.ts';

interface Will {
  readonly type: 'will';
  readonly id: number;
  readonly client: string;
  readonly message: ApplicationMessage;
  /** Absent in the wills of earlier releases. */
  readonly runAs?: Principal;
  /** The Will Delay Interval, shortened to the session's expiry. */
  readonly delayMs: number;
  /** Unix ms; 0 while the client is connected. */
  dueAt: number;
  /** What a new connection of the client does to the will. `ifResumed`: a clean start publishes it instead. */
  cancel: 'always' | 'ifResumed' | 'never';
}

export type WillRecord =
  | Will
  | ({ readonly type: 'willDue' } & Pick<Will, 'id' | 'dueAt' | 'cancel'>)
  | { readonly type: 'willEnded'; readonly id: number };

/** Time for a healthy client to reconnect after the broker dropped it. */
export const FAILOVER_GRACE_MS = 10_000;
const RETRY_MS = 200;
const INTERCEPT_RETRY_MS = 10_000;
/** A will that waits for the last messages of a replaced connection is due after this long, in case the coordinator fails. */
const HANDOVER_MS_MAX = 5_000;

/** An existing session may reconnect with a will of this size while memory is full. */
const SMALL_WILL_BYTES = 4_096;

const bytesOf = ({ client, message: { topic, payload, properties } }: Pick<Will, 'client' | 'message'>): number =>
  1_200 +
  2 * (client.length + topic.length + encodeProperties(properties).length) +
  payload.length +
  130 * (properties.userProperties?.length ?? 0);

const delayOf = ({ properties }: ApplicationMessage, sessionExpiry: number): number =>
  Math.min(properties.willDelay ?? 0, sessionExpiry) * 1_000;

export class Wills {
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #handover: Handover;
  readonly #byId = new Map<number, Will>();
  /** The will of each client's latest connection. */
  readonly #byClient = new Map<string, Will>();
  readonly #deadlines: Deadlines<Will>;
  readonly #charge: HeapCharge;
  #lastId = 0;

  constructor(environment: Environment, sources: Sources, handover: Handover) {
    this.#environment = environment;
    this.#sources = sources;
    this.#handover = handover;
    this.#charge = environment.host.openCharge();
    this.#deadlines = new Deadlines(environment.host, (will) =>
      handover.isBehind(will.id) ? this.#publishInTurn(will) : this.#publish(will),
    );
  }

  apply(record: WillRecord): void {
    const will =
      record.type === 'will' ? { ...record, message: copyOf(record.message) } : (this.#byId.get(record.id) as Will);
    if (record.type === 'will') {
      this.#byId.set(will.id, will);
      this.#byClient.set(will.client, will);
      this.#lastId = Math.max(this.#lastId, will.id);
      this.#count(will, 1);
    } else if (record.type === 'willDue') {
      will.dueAt = record.dueAt;
      will.cancel = record.cancel;
    } else {
      this.#byId.delete(will.id);
      if (this.#byClient.get(will.client) === will) this.#byClient.delete(will.client);
      this.#count(will, -1);
    }
    // A will that can no longer be cancelled precedes the client's next message.
    if (record.type === 'willEnded') this.#handover.release(will.id);
    else if (will.cancel === 'never') this.#handover.hold(will.id, will.client);
  }

  snapshot(): Iterable<WillRecord> {
    return this.#byId.values();
  }

  loaded(): void {
    const graceEnd = this.#environment.now + FAILOVER_GRACE_MS;
    for (const will of this.#byId.values()) {
      if (will.dueAt === 0) this.#schedule(will, graceEnd + will.delayMs, 'always');
      else if (will.cancel === 'always') this.#schedule(will, Math.max(will.dueAt, graceEnd), 'always');
      else this.#deadlines.set(will, will.dueAt);
    }
  }

  hasRoomFor(client: string, message: ApplicationMessage): boolean {
    const bytes = bytesOf({ client, message });
    const previous = this.#byClient.get(client);
    return bytes <= SMALL_WILL_BYTES || this.#charge.mayGrow(bytes - (previous === undefined ? 0 : bytesOf(previous)));
  }

  /** An accepted will is stored even if its app is full by then, so the app's limit applies to the CONNECT. */
  appRefusal({ topic }: ApplicationMessage): Fault | null {
    const mapping = mappingOf(this.#sources.mappings, topic);
    const full = storageRefusal(this.#environment.metadata.documents, mapping?.topicName, true);
    if (!full?.overAppLimit) return full;
    return { ...full, message: `${full.message} and used up its reserve for wills; connect without a will` };
  }

  /** Settles the will of the client's previous connection [MQTT-3.1.3-9], and stores the new one. */
  connected({ clientId: client, principal, will: message, sessionExpiry }: ConnectCommand, resumed: boolean): void {
    const previous = this.#byClient.get(client);
    if (previous !== undefined && previous.cancel !== 'never') {
      if (resumed || previous.cancel === 'always') this.#end(previous);
      else this.#publishInTurn(previous);
    }
    if (message !== null)
      this.#propose({
        type: 'will',
        id: this.#lastId + 1,
        client,
        message,
        runAs: recordedUser(principal),
        delayMs: delayOf(message, sessionExpiry),
        dueAt: 0,
        cancel: 'always',
      });
  }

  /** The connection has outlived a failover, which made its will due. Returns false if it is too late. */
  resumed(client: string): boolean {
    const will = this.#byClient.get(client);
    if (will?.cancel !== 'always') return false;
    this.#deadlines.delete(will);
    this.#propose({ type: 'willDue', id: will.id, dueAt: 0, cancel: 'always' });
    return true;
  }

  disconnected(client: string, action: WillAction, sessionExpiry: number): void {
    const will = this.#byClient.get(client);
    if (will?.dueAt !== 0) return;
    const { now } = this.#environment;
    const delayMs = delayOf(will.message, sessionExpiry);
    if (action === 'discard') this.#end(will);
    else if (action === 'postpone') this.#schedule(will, now + delayMs + FAILOVER_GRACE_MS, 'always');
    else if (delayMs > 0) this.#schedule(will, now + delayMs, 'ifResumed');
    else this.#publishInTurn(will);
  }

  /** A delayed will is due when its session ends [MQTT-3.1.2-8]. */
  sessionDeleted(client: string): void {
    const will = this.#byClient.get(client);
    if (will !== undefined && will.cancel !== 'never') this.#publishInTurn(will);
  }

  #publishInTurn(will: Will): void {
    if (!this.#handover.isHeld(will.client)) {
      this.#publish(will);
      return;
    }
    const { host, now } = this.#environment;
    const dueAt = now + HANDOVER_MS_MAX;
    this.#schedule(will, dueAt, 'never');
    // The last hold may end while a record is being applied, when no other can be proposed.
    this.#handover.whenFirst(will.id, will.client, () =>
      host.after(1, () => {
        if (this.#byId.get(will.id) === will && will.dueAt === dueAt) this.#publish(will);
      }),
    );
  }

  #publish(will: Will): void {
    const { host, security, now } = this.#environment;
    const { message, runAs } = will;
    const { mappings } = this.#sources;
    const mapping = mappingOf(mappings, message.topic);
    const deny = (): Fault | null => authorizePublish(security, runAs, message.topic, mappings);
    const denial = deny();
    if (denial !== null) {
      noteRefusal(host.context, 'will', message.topic, denial);
      host.context.count('mqtt_denied_dropped', 1);
    }
    if (!mapping || denial !== null) {
      host.context.count('mqtt_publishes_refused', 1);
      this.#end(will);
      return;
    }
    const record = {
      topic: mapping.topic,
      key: keyOf(mapping, message.topic),
      value: message.payload,
      headers: headersOf(message, now, will.client),
      ...(mapping.prefix === '' && { partition: this.#partitionOf(will, mapping.topic) }),
    };
    this.#claim(will);
    let isWaiting = true;
    host.intercept(
      [record],
      ([result]) => {
        isWaiting = false;
        if (!result || this.#byId.get(will.id) !== will) return;
        // The topic or the right may have gone while a plugin had the will.
        if (mappingOf(this.#sources.mappings, message.topic)?.topic !== mapping.topic || deny() !== null)
          this.#publish(will);
        else this.#settle(will, result.ok ? host.mover.move(result.value) : result.fault);
      },
      mqttOrigin(will.client, runAs?.user, runAs?.address),
    );
    // A reconnect must not cancel the will while a plugin has it.
    if (isWaiting) this.#schedule(will, now + INTERCEPT_RETRY_MS, 'never');
  }

  #partitionOf({ client, message }: Will, topic: TopicId): PartitionIndex {
    const { host, options } = this.#environment;
    const partitions = options.firstPartitionOnly ? 1 : (host.topics.get(topic)?.partitions.length ?? 1);
    return message.retain ? RETAINED_PARTITION : partitionOfClient(client, partitions);
  }

  /** Does not wait for the answer, or the will could overwrite what its client retains after a reconnect. */
  #claim({ message, runAs }: Will): void {
    const allowance = runAs && this.#environment.security.allowance(runAs);
    if (allowance === undefined || !message.retain || message.payload.length === 0) return;
    const command: ClaimCommand = {
      op: 'retained',
      filters: [],
      allowance,
      claims: [[message.topic, 0]],
      isWill: true,
    };
    this.#environment.ask(RETAINED_COORDINATOR, command);
  }

  #settle(will: Will, failure: Fault | null): void {
    const { host, now } = this.#environment;
    if (failure?.retryable) this.#schedule(will, now + RETRY_MS, 'never');
    else {
      if (failure !== null) host.context.count('mqtt_publishes_refused', 1);
      this.#end(will);
    }
  }

  #schedule(will: Will, dueAt: number, cancel: Will['cancel']): void {
    this.#propose({ type: 'willDue', id: will.id, dueAt, cancel });
    this.#deadlines.set(will, dueAt);
  }

  #end(will: Will): void {
    this.#deadlines.delete(will);
    this.#propose({ type: 'willEnded', id: will.id });
  }

  #count(will: Will, sign: 1 | -1): void {
    const bytes = sign * bytesOf(will);
    this.#charge.add(bytes);
    this.#environment.host.attribute(will.runAs?.user, bytes);
  }

  #propose(record: WillRecord): void {
    this.#environment.host.propose(record);
  }
}

/** The bytes of a record are views of a socket read or of the log. */
function copyOf(message: ApplicationMessage): ApplicationMessage {
  const { correlationData } = message.properties;
  const properties = {
    ...message.properties,
    ...(correlationData && { correlationData: new Uint8Array(correlationData) }),
  };
  return { ...message, payload: new Uint8Array(message.payload), properties };
}
