/** Sends a connection's messages to the nearest coordinator. One batch is in flight, and later messages form the next. */
import { assert } from '../../src/model/assert.ts';
import { MIB } from '../../src/model/limits.ts';
import { type Publish, type PublishStatus, STATUS } from './contract.ts';
import type { CoordinatorLink, LinkOwner } from './coordinator-link.ts';
import type { Coordinators } from './coordinators.ts';

export interface PublishingChannel {
  readonly open: boolean;
  published(entry: PendingPublish, status: PublishStatus): void;
  /** @param inOrder whether all earlier messages have had their outcome. */
  flushConfirms(inOrder: boolean): void;
}

export interface PendingPublish {
  readonly channel: PublishingChannel;
  readonly message: Publish;
  readonly mandatory: boolean;
  /** 0 outside of confirm mode. */
  readonly sequence: number;
  readonly bytes: number;
}

interface Owner extends Pick<LinkOwner, 'after'> {
  blocked(isBlocked: boolean): void;
}

const BATCH_BYTES = MIB;
const BLOCKED_RETRY_MS = 250;

export class Publisher {
  readonly #owner: Owner;
  readonly #coordinators: Coordinators;
  #link: CoordinatorLink | null = null;
  #queued: PendingPublish[] = [];
  #busy = false;
  #blocked = false;
  /** Memory of the messages that have no outcome yet. */
  bytes = 0;

  constructor(owner: Owner, coordinators: Coordinators) {
    this.#owner = owner;
    this.#coordinators = coordinators;
  }

  get idle(): boolean {
    return this.bytes === 0;
  }

  get full(): boolean {
    return this.bytes >= 2 * BATCH_BYTES;
  }

  add(entry: PendingPublish): void {
    this.#queued.push(entry);
    this.bytes += entry.bytes;
  }

  flush(): void {
    if (this.#busy || this.#queued.length === 0) return;
    this.#link ??= this.#coordinators.nearest();
    if (!this.#link.attached) return;
    let count = 0;
    for (let bytes = 0; count < this.#queued.length && bytes < BATCH_BYTES; count++)
      bytes += (this.#queued[count] as PendingPublish).bytes;
    const batch = this.#queued.splice(0, count);
    this.#busy = true;
    this.#link.send({ op: 'publish', messages: batch.map(({ message }) => message) }, (answer) =>
      this.#completed(batch, answer?.statuses ?? []),
    );
  }

  #completed(batch: readonly PendingPublish[], statuses: readonly PublishStatus[]): void {
    assert(statuses.length === 0 || statuses.length === batch.length, 'the statuses are not those of the batch');
    const again: PendingPublish[] = [];
    const channels = new Set<PublishingChannel>();
    for (const [index, entry] of batch.entries()) {
      const status = statuses[index] ?? STATUS.nacked;
      if (status === STATUS.blocked) again.push(entry);
      else if (entry.channel.open) entry.channel.published(entry, status);
      channels.add(entry.channel);
    }
    const blocked = again.length > 0;
    for (const channel of channels) channel.flushConfirms(!blocked);
    this.#queued = again.concat(this.#queued).filter(({ channel }) => channel.open);
    this.bytes = this.#queued.reduce((sum, { bytes }) => sum + bytes, 0);
    if (blocked !== this.#blocked) this.#owner.blocked(blocked);
    this.#blocked = blocked;
    this.#busy = blocked;
    if (blocked)
      this.#owner.after(BLOCKED_RETRY_MS, () => {
        this.#busy = false;
      });
  }
}
