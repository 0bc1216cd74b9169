/**
 * The latest retained message of each name whose mapping's user lacks a right. It stays leased in the retained store's
 * queue, so that later messages pass it, and returns to its position when the right is back. Leases are not logged, so
 * after a restart the store gets these messages again, in their order.
 */
import { denyMapping } from '../../../src/core/access/indirect.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { isPrefix } from '../../../src/model/mqtt/mapping.ts';
import { noteRefusal } from '../../delivery/refusals.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import type { Environment } from './environment.ts';

interface Withheld {
  readonly topic: TopicId;
  readonly prefix: string;
  readonly position: number;
}

export const RETAINED_OWNER = 'retained';
/** A ban can end without a change of the rules. */
const CHECK_MS = 1_000;
const BYTES_MAX = 4 * MIB;
const bytesOf = (name: string): number => 200 + 2 * name.length;

export class WithheldRetained {
  readonly #environment: Environment;
  readonly #queue: QueueHandle;
  readonly #check: () => void;
  readonly #byName = new Map<string, Withheld>();
  readonly #positions = new Set<number>();
  #bytes = 0;
  #checkedVersion = -1;
  #hasTimer = false;

  /** @param check is called regularly while messages are withheld. */
  constructor(environment: Environment, queue: QueueHandle, check: () => void) {
    this.#environment = environment;
    this.#queue = queue;
    this.#check = check;
  }

  get haveRulesChanged(): boolean {
    return this.#checkedVersion !== this.#environment.security.version;
  }

  has(position: number): boolean {
    return this.#positions.has(position);
  }

  /** Returns true if the message may not be retained now. It is then withheld, if there is room. Discard its name first. */
  takes(name: string, topic: TopicId, position: number): boolean {
    const { host } = this.#environment;
    const denial = this.#deny(name, topic);
    if (denial === null) return false;
    noteRefusal(host.context, 'retained', name, denial);
    const prefix = this.#prefixOf(topic);
    if (!isPrefix(prefix) || this.#bytes + bytesOf(name) > BYTES_MAX) host.context.count('mqtt_retained_refused', 1);
    else {
      this.#byName.set(name, { topic, prefix, position });
      this.#positions.add(position);
      this.#account(bytesOf(name));
      this.#checkLater();
    }
    return true;
  }

  /** Call for each newer message, which a withheld one must never replace. */
  discard(name: string): void {
    const withheld = this.#byName.get(name);
    if (withheld === undefined) return;
    this.#forget(name, withheld);
    this.#queue.remove(withheld.position);
  }

  /** Returns how many messages have gone back to the queue. Those whose mapping has ended are discarded. */
  returnAllowed(): number {
    let count = 0;
    this.#checkedVersion = this.#environment.security.version;
    for (const [name, withheld] of this.#byName) {
      const { topic, prefix, position } = withheld;
      if (this.#prefixOf(topic) !== prefix) this.discard(name);
      else if (this.#deny(name, topic) === null) {
        this.#forget(name, withheld);
        if (this.#queue.settle({ first: position, last: position, action: 'release' }, RETAINED_OWNER).ok) count++;
      }
    }
    return count;
  }

  #deny(name: string, topic: TopicId): Fault | null {
    const { host, security } = this.#environment;
    return denyMapping(security, host.topics.get(topic), 'publish', { type: 'mqtt', name });
  }

  #prefixOf(topic: TopicId): string {
    return this.#environment.host.topics.get(topic)?.settings.mqttPrefix ?? '';
  }

  #forget(name: string, { position }: Withheld): void {
    this.#byName.delete(name);
    this.#positions.delete(position);
    this.#account(-bytesOf(name));
  }

  #account(bytes: number): void {
    this.#bytes += bytes;
    this.#environment.host.charge(bytes);
    this.#queue.traits = { withheld: this.#positions.size };
  }

  #checkLater(): void {
    if (this.#hasTimer || this.#byName.size === 0) return;
    this.#hasTimer = true;
    this.#environment.host.after(CHECK_MS, () => {
      this.#hasTimer = false;
      this.#check();
      this.#checkLater();
    });
  }
}
