/**
 * Routes a shard's messages to local mailboxes or to links to other shards. Also manages watches and reports
 * undeliverable messages.
 */

import type { NodeId, ShardId } from '../../src/model/ids.ts';
import type { Address, Down, Kind, Message, Sent } from '../actor.ts';
import type { Placement, Placements } from '../address.ts';
import { asKernelRef } from '../memory/arena-ref.ts';
import type { Counters } from '../ports.ts';
import type { Envelope } from '../transport/envelope.ts';
import { DOWN, type Link, REPLY, REQUEST, UNWATCH, WATCH } from '../transport/link.ts';
import { GONE, UNDELIVERABLE_KIND, type Undeliverable, undeliverableAddress } from '../undeliverable.ts';
import type { Cell } from './cell.ts';
import type { KernelContext, KernelRouter, Watch } from './host.ts';
import { LocalAddress } from './local-address.ts';
import type { Remote } from './remote.ts';
import { type Watcher, Watchers } from './watchers.ts';

export interface RouterOptions {
  readonly node: NodeId;
  readonly shard: ShardId;
  readonly places: Placements;
  /** Indexed by shard; null for this shard. */
  readonly links: readonly (Link | null)[];
  readonly counters: Counters;
  readonly remote: Remote | null;
  /** Starts an on-demand actor. Returns null if the kind is not on-demand or is shutting down. */
  begin(name: string, placement: Placement): Cell | null;
  /** Returns false once shutdown has reached this kind's phase. */
  starts(kind: Kind): boolean;
}

/** A `down` with this number matches any watch on the target, and is dropped if the receiver has none. */
const ANY_WATCH = 0;
/** Retry delay for a request whose large fields did not fit in the arena. */
const STARVED_RETRY_MS = 5;
const MOVED_NAMES_MAX = 256;

interface BlockedSender {
  readonly context: KernelContext;
  readonly message: Message;
}

export class Router implements KernelRouter {
  readonly cells = new Map<string, Cell>();
  readonly #options: RouterOptions;
  /** Senders blocked on a full link, indexed by target shard. */
  readonly #blockedSenders: BlockedSender[][];
  /** The latest actors to have moved away, so that a watch that arrives afterwards gets the same reason. */
  readonly #moved: string[] = [];
  #watchNumber = 0;

  constructor(options: RouterOptions) {
    this.#options = options;
    this.#blockedSenders = options.links.map(() => []);
  }

  // ---- messages

  send(to: Address, message: Message, from: Address): Sent {
    if (to.node !== this.#options.node) return this.#sendRemote(REQUEST, to, message, from);
    const cell = LocalAddress.find(this.cells, to);
    if (cell !== undefined) return this.#sendLocal(cell, to, message, from);
    const placement = this.#options.places.find(to.name);
    const link = placement === null ? null : this.#options.links[placement.shard];
    if (link) return link.request(to, from, message) ? 'sent' : 'full';
    const begun = placement !== null && to.incarnation === 0 ? this.#options.begin(to.name, placement) : null;
    if (begun !== null) return this.#sendLocal(begun, to, message, from);
    this.dropUndeliverable(message, to, from, 'not there');
    return 'sent';
  }

  reply(to: Address, message: Message, from: Address): void {
    if (to.node !== this.#options.node) {
      this.#sendRemote(REPLY, to, message, from);
      return;
    }
    const cell = LocalAddress.find(this.cells, to);
    const placement = cell === undefined ? this.#options.places.find(to.name) : null;
    const link = placement === null ? null : this.#options.links[placement.shard];
    if (!link) {
      this.#replyLocal(cell, to, message, from);
      return;
    }
    // The link may queue the reply, so the arena reference must survive a crash of the sender.
    if (message.arenaRef !== undefined) asKernelRef(message.arenaRef).moveTo(null);
    if (!link.reply(REPLY, to, from, message)) this.dropUndeliverable(message, to, from, 'shard away');
  }

  call(to: Address, message: Message, from: Address, isReply: boolean): boolean {
    const cell = to.node === this.#options.node ? LocalAddress.find(this.cells, to) : undefined;
    return cell !== undefined && isAddressedBy(cell, to) && cell.call(message, from, isReply);
  }

  /** The senders to an actor that exists share one address, which therefore stays in the CPU's cache. */
  bind(address: Address): Address {
    const { node, name, incarnation } = address;
    if (node !== this.#options.node) return address;
    const cell = incarnation === 0 ? this.cells.get(name) : undefined;
    if (cell === undefined) return new LocalAddress(node, name, incarnation);
    cell.anyIncarnation ??= new LocalAddress(node, cell.name, 0);
    return cell.anyIncarnation;
  }

  whenWritable(to: Address, context: KernelContext, message: Message): void {
    if (to.node !== this.#options.node) {
      this.#options.remote?.whenWritable(to, context.self, () => context.notify(message));
      return;
    }
    const cell = this.cells.get(to.name);
    const writer = { context, message };
    if (cell?.mailbox.full) {
      cell.blockedSenders ??= [];
      cell.blockedSenders.push(writer);
      return;
    }
    const shard = this.#shardOf(to.name);
    const link = this.#options.links[shard];
    if (link && !link.writable) this.#blockedSenders[shard]?.push(writer);
    // The arena is full but the ring is not. An immediate retry would spin, and waiting for memory could deadlock
    // because the sender may hold it, so retry on a timer.
    else if (link && link.starvedSender === context.self) context.after(STARVED_RETRY_MS, message);
    else context.notify(message);
  }

  /** Notifies blocked senders whose link is writable again. Called every turn. */
  wakeBlockedSenders(): void {
    for (let shard = 0; shard < this.#blockedSenders.length; shard++) {
      const blockedSenders = this.#blockedSenders[shard] as BlockedSender[];
      if (blockedSenders.length === 0 || !this.#options.links[shard]?.writable) continue;
      this.#blockedSenders[shard] = [];
      for (const { context, message } of blockedSenders) context.notify(message);
    }
  }

  /** A message to an unreachable node is not reported as undeliverable, because senders retry for as long as the node is down. */
  #sendRemote(kind: number, to: Address, message: Message, from: Address): Sent {
    const outcome = this.#options.remote?.transmit(kind, to, from, message);
    if (outcome === undefined) this.dropUndeliverable(message, to, from, 'not there');
    else if (outcome === 'unreachable') message.arenaRef?.release();
    return outcome === 'full' ? 'full' : 'sent';
  }

  #sendLocal(cell: Cell, to: Address, message: Message, from: Address): Sent {
    if (!isAddressedBy(cell, to)) {
      this.dropUndeliverable(message, to, from, GONE);
      return 'sent';
    }
    if (cell.mailbox.full) return 'full';
    if (message.arenaRef !== undefined) asKernelRef(message.arenaRef).moveTo(null);
    cell.enqueueRequest(message, from);
    return 'sent';
  }

  #replyLocal(cell: Cell | undefined, to: Address, message: Message, from: Address): void {
    if (cell === undefined || !isAddressedBy(cell, to)) {
      const kind = this.#options.places.find(to.name)?.kind;
      // Late replies are expected during shutdown and do not count as undeliverable.
      if (kind !== undefined && !this.#options.starts(kind)) message.arenaRef?.release();
      else this.dropUndeliverable(message, to, from, GONE);
      return;
    }
    if (message.arenaRef !== undefined) asKernelRef(message.arenaRef).moveTo(null);
    cell.enqueueReply(message, from);
  }

  // ---- messages from other shards

  /** Returns false if the receiver's mailbox is temporarily full; the caller must offer the envelope again. */
  accept(envelope: Envelope): boolean {
    const { kind, target, sender, message } = envelope;
    switch (kind) {
      case REQUEST:
        return message === null || this.#acceptRequest(target, sender, message);
      case REPLY:
        if (message !== null) this.#replyLocal(this.cells.get(target.name), target, message, sender);
        return true;
      case WATCH:
        this.#register(target, { address: sender, number: (message as NumberedMessage).number });
        return true;
      case UNWATCH:
        this.cells.get(target.name)?.watchers?.remove(sender);
        return true;
      case DOWN:
        this.#deliverDown(target, message as NumberedDown);
        return true;
      default:
        throw new Error(`unknown envelope kind ${kind}`);
    }
  }

  #acceptRequest(target: Address, sender: Address, message: Message): boolean {
    if (this.send(target, message, sender) === 'sent') return true;
    if (this.cells.get(target.name)?.active) return false;
    // The receiver is waiting to restart. Drop the request so that it does not block the link.
    this.dropUndeliverable(message, target, sender, 'mailbox full');
    // Without this, the sender would wait forever for a reply or a `down`.
    this.#sendDown({ address: sender, number: ANY_WATCH }, target, 'crashed');
    return true;
  }

  // ---- undeliverable messages

  /** Releases the message's arena reference and reports the message to the shard's log of undeliverable messages. */
  dropUndeliverable(message: Message, to: Address, from: Address, reason: string): void {
    message.arenaRef?.release();
    // An actor's own I/O completions and `down` notifications are dropped silently.
    if (to.name === from.name || message.type === 'down') return;
    this.#options.counters.add('dead_letters', 1);
    // Messages to actors that a shutdown has stopped are expected, so they are only counted.
    const kind = this.#options.places.find(to.name)?.kind;
    if (kind !== undefined && !this.#options.starts(kind)) return;
    const cell = this.cells.get(undeliverableAddress(this.#options.node, this.#options.shard).name);
    if (cell === undefined || cell.mailbox.full || to.name.startsWith(UNDELIVERABLE_KIND)) return;
    const letter: Undeliverable = { type: 'undeliverable', letter: message.type, to, from, reason };
    cell.enqueueRequest(letter, from);
  }

  // ---- death watch

  watch(context: KernelContext, target: Address, isExplicit = false): void {
    context.watches ??= new Map();
    const known = context.watches.get(target.name);
    if (known !== undefined && isExplicit) known.isExplicit = true;
    if (known?.target.incarnation === target.incarnation) return;
    const watch: Watch = { target, number: ++this.#watchNumber, isExplicit: known?.isExplicit ?? isExplicit };
    context.watches.set(target.name, watch);
    const placement = this.#options.places.find(target.name);
    const link = placement === null ? null : this.#options.links[placement.shard];
    const watcher = { address: context.self, number: watch.number };
    if (target.node !== this.#options.node) {
      if (this.#options.remote?.transmit(WATCH, target, context.self, numbered('watch', watch.number)) !== 'sent')
        this.#sendDown(watcher, target, 'unreachable');
    } else if (!link) this.#register(target, watcher);
    else if (!link.reply(WATCH, target, context.self, numbered('watch', watch.number)))
      this.#sendDown(watcher, target, 'shard died');
  }

  unwatch(context: KernelContext, name: string): void {
    const watch = context.watches?.get(name);
    if (watch === undefined) return;
    context.watches?.delete(name);
    const placement = this.#options.places.find(name);
    const link = placement === null ? null : this.#options.links[placement.shard];
    if (watch.target.node !== this.#options.node)
      this.#sendRemote(UNWATCH, watch.target, numbered('unwatch', watch.number), context.self);
    else if (link) link.reply(UNWATCH, watch.target, context.self, numbered('unwatch', watch.number));
    else this.cells.get(name)?.watchers?.remove(context.self);
  }

  /** Removes all watches held by an incarnation that has ended. */
  forget(context: KernelContext): void {
    for (const name of [...(context.watches?.keys() ?? [])]) this.unwatch(context, name);
  }

  notifyWatchers(cell: Cell, ended: Address, reason: Down['reason']): void {
    if (reason === 'moved' && this.#moved.push(ended.name) > MOVED_NAMES_MAX) this.#moved.shift();
    const watchers = cell.watchers;
    cell.watchers = null;
    for (const watcher of watchers?.all() ?? []) this.#sendDown(watcher, ended, reason);
  }

  /** Sends `down` for every watched actor of the dead shard, and removes the watches that its actors held. */
  shardDied(shard: number): void {
    this.endWatches(({ node, name }) => node === this.#options.node && this.#shardOf(name) === shard, 'shard died');
  }

  /** Ends the watches in both directions between local actors and the matching ones elsewhere. */
  endWatches(matches: (other: Address, local: Address) => boolean, reason: Down['reason']): void {
    for (const cell of this.cells.values()) {
      for (const { address } of cell.watchers?.all() ?? [])
        if (matches(address, cell.address)) cell.watchers?.remove(address);
      for (const { target, number } of [...(cell.context?.watches?.values() ?? [])])
        if (matches(target, cell.address)) this.#sendDown({ address: cell.address, number }, target, reason);
    }
  }

  *remoteWatches(): Generator<readonly [remote: Address, local: Address]> {
    const { node } = this.#options;
    for (const { address: local, watchers, context } of this.cells.values()) {
      for (const { address } of watchers?.all() ?? []) if (address.node !== node) yield [address, local];
      for (const { target } of context?.watches?.values() ?? []) if (target.node !== node) yield [target, local];
    }
  }

  #shardOf(name: string): number {
    return this.#options.places.find(name)?.shard ?? -1;
  }

  /** Registers a watcher of a local actor. */
  #register(target: Address, watcher: Watcher): void {
    let cell = this.cells.get(target.name) ?? null;
    const placement = this.#options.places.find(target.name);
    if (cell === null && placement !== null && target.incarnation === 0)
      cell = this.#options.begin(target.name, placement);
    cell?.demand();
    if (cell === null || !isAddressedBy(cell, target)) {
      this.#sendDown(watcher, target, this.#moved.includes(target.name) ? 'moved' : 'unknown');
      return;
    }
    cell.watchers ??= new Watchers();
    cell.watchers.add(watcher);
  }

  #sendDown(watcher: Watcher, address: Address, reason: Down['reason']): void {
    const down: NumberedDown = { type: 'down', address, reason, number: watcher.number };
    const shard = this.#shardOf(watcher.address.name);
    const link = this.#options.links[shard];
    if (watcher.address.node !== this.#options.node) this.#sendRemote(DOWN, watcher.address, down, address);
    else if (link) link.reply(DOWN, watcher.address, address, down);
    else this.#deliverDown(watcher.address, down);
  }

  #deliverDown(watcher: Address, { address, reason, number }: NumberedDown): void {
    const cell = this.cells.get(watcher.name);
    if (cell === undefined || cell.context?.self.incarnation !== watcher.incarnation) return;
    const { watches } = cell.context;
    const watch = watches?.get(address.name);
    if (watch?.number === number) watches?.delete(address.name);
    else if (number === ANY_WATCH) {
      if (watch === undefined) return;
      this.unwatch(cell.context, address.name);
    }
    const gone: Down = { type: 'down', address, reason };
    cell.enqueueReply(gone, address);
  }
}

interface NumberedMessage extends Message {
  readonly number: number;
}
type NumberedDown = Down & NumberedMessage;

const numbered = (type: string, number: number): NumberedMessage => ({ type, number });

/** True if `to` addresses the cell's current or upcoming incarnation. */
function isAddressedBy(cell: Cell, to: Address): boolean {
  return cell.expected && (to.incarnation === 0 || to.incarnation === cell.address.incarnation);
}
