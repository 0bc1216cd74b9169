/** What the kernel needs to reach actors on other nodes. Only a cluster node loads the implementation in remote/. */
import type { Address, Message, Peers, Tree } from '../actor.ts';
import type { Ports } from '../ports.ts';
import type { Envelope } from '../transport/envelope.ts';

export interface Remote extends Peers {
  /**
   * Added to every incarnation number. It is random for each process, so that a response addressed to an actor of an
   * earlier process cannot reach its namesake.
   */
  readonly incarnationBase: number;
  /** Takes the message's arena reference only when it returns `sent`. Only requests can get `full`. */
  transmit(kind: number, to: Address, from: Address, message: Message): 'sent' | 'full' | 'unreachable';
  whenWritable(to: Address, from: Address, notify: () => void): void;
  /** Called at the end of each turn. */
  flush(): void;
  close(): void;
}

export interface RemoteHost {
  readonly node: Address['node'];
  readonly shard: number;
  readonly shards: number;
  readonly tree: Tree;
  readonly ports: Ports;
  /** Returns false if the receiver's mailbox is full. */
  accept(envelope: Envelope): boolean;
  /** Messages between the matching pairs of actors may have been lost. */
  linkLost(matches: (remote: Address, local: Address) => boolean): void;
  /** The watches in either direction between local actors and those of other nodes. */
  remoteWatches(): Iterable<readonly [remote: Address, local: Address]>;
  /** Asks for a turn, which ends with {@link Remote.flush}. */
  scheduleFlush(): void;
  peersChanged(): void;
}

export type CreateRemote = (host: RemoteHost) => Remote;
