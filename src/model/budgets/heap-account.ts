/**
 * Divides a shard's heap among everything that grows with use. Each kind of state charges its estimated size to a budget,
 * and all budgets draw on one account. When that is short, caches shrink first, then indexes spill, then idle producers
 * are forgotten. Only then are new things refused. Existing state keeps working, and replay may overdraw a budget.
 */
import type { Allowance } from '../access/access.ts';
import { type Fault, type FaultCode, fault } from '../faults.ts';
import { MIB } from '../limits.ts';
import { type HeapRoom, leastRoom } from '../metadata/heap-size.ts';
import type { BudgetName, SharedBudgetName } from './budgets.ts';
import { Usage } from './usage.ts';

interface KindRule {
  /** Errors call the limit "`title` memory". */
  readonly title: string;
  /** The row that says how users share the kind. */
  readonly budget: BudgetName;
  /** The fraction of the heap that the kind gets whatever the others use, so that none starves. */
  readonly reserve: number;
  /** The largest fraction. A user's share is a part of this. */
  readonly ceiling: number;
  /** The kind stays this far below the whole account, if that is at most half. Queues need room for their indexes. */
  readonly leavesBytes?: number;
  /** Beyond its reserve, the kind makes room for those with a lower number or none. */
  readonly yields?: number;
  /** Who holds it again after a restart: the same node, or the leader of its state log. */
  readonly stored?: 'node' | 'leader';
}

const RULES = {
  connections: { title: 'connection', budget: 'connectionMemory', reserve: 1 / 5, ceiling: 3 / 5 },
  partitions: {
    title: 'partition',
    budget: 'partitionMemory',
    reserve: 1 / 32,
    ceiling: Number.POSITIVE_INFINITY,
    stored: 'node',
  },
  metadata: {
    title: 'metadata',
    budget: 'metadataMemory',
    reserve: 1 / 64,
    ceiling: Number.POSITIVE_INFINITY,
    stored: 'node',
  },
  groups: { title: 'group', budget: 'groupMemory', reserve: 1 / 64, ceiling: 3 / 8, stored: 'leader' },
  transactions: {
    title: 'transaction',
    budget: 'transactionMemory',
    reserve: 1 / 64,
    ceiling: 1 / 16,
    stored: 'leader',
  },
  queues: {
    title: 'queue',
    budget: 'queueMemory',
    reserve: 1 / 64,
    ceiling: 15 / 16,
    leavesBytes: 12 * MIB,
    stored: 'leader',
  },
  scheduler: { title: 'scheduler', budget: 'delayedMessages', reserve: 1 / 64, ceiling: 3 / 4, stored: 'leader' },
  replies: { title: 'reply', budget: 'replyMemory', reserve: 1 / 64, ceiling: 1 / 4 },
  producers: { title: 'producer', budget: 'producerMemory', reserve: 1 / 16, ceiling: 1 / 2, yields: 1 },
  indexes: { title: 'index', budget: 'indexMemory', reserve: 1 / 32, ceiling: 1 / 4, yields: 2 },
  records: { title: 'record cache', budget: 'caches', reserve: 1 / 16, ceiling: 1 / 8, yields: 3 },
  watches: { title: 'watch cache', budget: 'caches', reserve: 0, ceiling: 1 / 8, yields: 3 },
} as const satisfies Record<string, KindRule>;

export type HeapKind = keyof typeof RULES;
export const HEAP_KINDS = Object.keys(RULES) as HeapKind[];

/** On a cluster node, a leader's state counts twice, which leaves room for that of a failed node. */
const FAILOVER_WEIGHT = 2;
/** While that room is in use, a little stays free, so that a long outage does not overfill the cluster. */
const STANDING_IN_WEIGHT = 1.2;

/** While other kinds fill the account, a kind that does not yield keeps room for the larger of these parts of its reserve and of its use. */
const HEADROOM = { ofReserve: 1 / 4, ofUse: 1 / 12 };

const NEARLY_FULL = 0.9;

const mibOf = (bytes: number): number => Number((bytes / MIB).toFixed(1));

/** A budget's place in its account. */
interface Membership {
  readonly title: string;
  readonly reserveBytes: number;
  /** What the account has left for the budget; negative if it is overdrawn. */
  room(): number;
  /** The same if nothing were charged. */
  capacity(): number;
}

const ALONE: Membership = {
  title: 'heap',
  reserveBytes: 0,
  room: () => Number.POSITIVE_INFINITY,
  capacity: () => Number.POSITIVE_INFINITY,
};

export class HeapBudget {
  /** The limit while no other kind needs the memory. */
  readonly bytesMax: number;
  readonly reserveBytes: number;
  refusals = 0;
  latestRefusal = '';
  /** The part of {@link bytes} that deliveries in progress take. Its owner keeps this up to date. */
  deliveryBytes = 0;
  readonly #membership: Membership;
  readonly #users = new Usage();
  #bytes = 0;
  #connectionBytes = 0;
  /** The limit does not fall below this. */
  #keptBytes = 0;
  #previousLimit = 0;
  /** Growth beyond this renews the headroom at once, because other kinds may fill the account before the next regular call. */
  #renewAtBytes = Number.POSITIVE_INFINITY;

  constructor(bytesMax = Number.POSITIVE_INFINITY, membership = ALONE) {
    this.bytesMax = bytesMax;
    this.reserveBytes = membership.reserveBytes;
    this.#membership = membership;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The present limit. It falls as other kinds grow, also below what is in use. */
  get limit(): number {
    const assured = Math.max(this.reserveBytes, this.#keptBytes, this.#connectionBytes + this.requestBytes);
    return Math.min(this.bytesMax, Math.max(assured, this.#bytes + this.#membership.room()));
  }

  /**
   * Keeps some of the present room, whatever other kinds take later. Without it, users who fill several kinds in turn would
   * use up the room that their shares of the first kind have left for other users. The budget's own growth uses it up.
   */
  keepHeadroom(): void {
    const headroom = Math.max(HEADROOM.ofReserve * this.reserveBytes, HEADROOM.ofUse * this.#bytes);
    // The latest growth was admitted under the previous limit, which another kind may have lowered at the same time.
    this.#keptBytes = Math.min(Math.max(this.limit, this.#previousLimit), this.#bytes + headroom);
    this.#previousLimit = this.limit;
    this.#renewAtBytes = this.#bytes + headroom / 16;
  }

  /** What the requests of open connections can take, however many connections there are and whatever else has grown. */
  get requestBytes(): number {
    return this.reserveBytes / 2;
  }

  /** The part of {@link requestBytes} that no request uses now. New connections must leave it free. */
  get spareRequestBytes(): number {
    return Math.max(0, this.requestBytes - (this.#bytes - this.#connectionBytes));
  }

  get freeBytes(): number {
    return this.limit - this.#bytes;
  }

  get full(): boolean {
    return !this.fits(1);
  }

  fits(bytes: number): boolean {
    return this.#bytes + bytes <= this.reserveBytes || bytes <= 0 || bytes <= this.freeBytes;
  }

  /** Charges bytes whether they fit or not. A negative value frees them. */
  note(bytes: number): void {
    this.#bytes += bytes;
    if (this.#bytes > this.#renewAtBytes) this.keepHeadroom();
  }

  /** Like {@link note}, for a connection that opens or closes. */
  noteConnection(bytes: number): void {
    this.#bytes += bytes;
    this.#connectionBytes += bytes;
  }

  /** Charges the bytes if they fit. */
  take(bytes: number): boolean {
    if (!this.fits(bytes)) return false;
    this.note(bytes);
    return true;
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
  }

  /**
   * The fault for something that does not fit. The shard logs and counts it.
   * @param subject what is refused, such as `another session`.
   */
  refusal(code: FaultCode, subject = ''): Fault {
    const use = `${mibOf(this.#bytes)} of ${mibOf(this.limit)} MiB used on this shard`;
    const shortage = `${this.#membership.title} memory is full (${use}); raise the memory setting`;
    return this.refused(fault(code, subject === '' ? shortage : `no room for ${subject}: ${shortage}`));
  }

  /** Counts a refusal that has its own wording. */
  refused(reason: Fault): Fault {
    this.refusals++;
    this.latestRefusal = reason.message;
    return reason;
  }

  /** Attributes bytes that are already noted to a user. */
  attribute(user: string | undefined, bytes: number): void {
    this.#users.add(user, bytes);
  }

  /** The bytes that are attributed to each user. */
  get users(): [user: string, bytes: number][] {
    return this.#users.entries();
  }

  /** Returns a fault if the user has no room in its share for `added` bytes. */
  checkShare(allowance: Allowance | undefined, name: SharedBudgetName, code: FaultCode, added = 1): Fault | null {
    if (allowance === undefined) return null;
    const size = Math.min(this.bytesMax, this.#membership.capacity());
    return this.#users.check(allowance, added, { name, size, used: this.#bytes, room: this.freeBytes, code });
  }

  /** The same for the requests of a connection. The reserve for other users is never within the first half of the budget. */
  checkRequests(allowance: Allowance | undefined, bytes: number): Fault | null {
    if (this.#bytes + bytes <= this.reserveBytes / 2) return null;
    return this.checkShare(allowance, 'connectionMemory', 'OVERLOADED', bytes);
  }

  /** The same for a connection that is already noted. */
  checkConnection(allowance: Allowance | undefined, bytes: number): Fault | null {
    if (allowance === undefined) return null;
    const size = Math.max(bytes, this.limit - this.spareRequestBytes);
    return this.#users.check(allowance, bytes, { name: 'connectionMemory', size });
  }
}

export interface HeapPlan {
  /** The old generation that the `memory` setting allows. */
  readonly heapBytes: number;
  /** What an idle shard leaves of it. */
  readonly accountBytes: number;
}

interface Member {
  readonly budget: HeapBudget;
  readonly failsOver: boolean;
  readonly yields: number;
  readonly isStored: boolean;
}

export class HeapAccount {
  readonly budgets = {} as Readonly<Record<HeapKind, HeapBudget>>;
  /** On shard 0: what each shard of the node has last reported. */
  readonly shardRooms = new Map<number, HeapRoom>();
  /** The node leads state logs in place of another. */
  standsIn = false;
  readonly #members: Member[] = [];
  readonly #plannedBytes: number;
  #sizeBytes: number;
  /** The size that the previous collection allowed. */
  #measuredBytes = Number.POSITIVE_INFINITY;

  constructor({ heapBytes, accountBytes }: HeapPlan, clustered = false) {
    this.#plannedBytes = accountBytes;
    this.#sizeBytes = accountBytes;
    for (const kind of HEAP_KINDS) {
      const { title, reserve, ceiling, leavesBytes = 0, yields = 0, stored }: KindRule = RULES[kind];
      const failsOver = clustered && stored === 'leader';
      const usableBytes = Math.max(accountBytes / 2, accountBytes - leavesBytes);
      const budget = new HeapBudget(Math.min(ceiling * heapBytes, usableBytes), {
        title,
        reserveBytes: reserve * heapBytes,
        room: () => (this.#sizeBytes - this.#takenFrom(yields)) / this.#weightOf(failsOver),
        capacity: () => accountBytes / this.#weightOf(failsOver),
      });
      Object.assign(this.budgets, { [kind]: budget });
      this.#members.push({ budget, failsOver, yields, isStored: stored !== undefined });
    }
  }

  get nodeRoom(): HeapRoom {
    return leastRoom([...this.shardRooms.values()]);
  }

  /** From 1 on, only the reserves are left for new things. */
  get usedRatio(): number {
    return this.#takenFrom(0) / this.#sizeBytes;
  }

  /** Whether the account, or the budget of a stored kind, is about to refuse new things. */
  get isNearlyFull(): boolean {
    return (
      this.usedRatio > NEARLY_FULL ||
      this.#members.some(({ budget, isStored }) => isStored && budget.bytes > NEARLY_FULL * budget.limit)
    );
  }

  /** What a restart would load again. */
  get storedBytes(): number {
    return this.#members.reduce((sum, { budget, isStored }) => sum + (isStored ? budget.bytes : 0), 0);
  }

  /** Call regularly if users have shares. */
  keepHeadroom(): void {
    for (const { budget, yields } of this.#members) if (yields === 0) budget.keepHeadroom();
  }

  /**
   * Shrinks the account while the real heap has less room than the estimates say. A peak that only one collection
   * sees is ignored.
   * @param freeBytes what the heap can still take, measured after a full collection.
   */
  measured(freeBytes: number): void {
    const allowed = this.#takenFrom(Number.POSITIVE_INFINITY) + freeBytes;
    this.#sizeBytes = Math.min(this.#plannedBytes, Math.max(allowed, this.#measuredBytes, MIB));
    this.#measuredBytes = allowed;
  }

  #weightOf(failsOver: boolean): number {
    if (!failsOver) return 1;
    return this.standsIn ? STANDING_IN_WEIGHT : FAILOVER_WEIGHT;
  }

  /** The bytes that a kind of this rank cannot have. */
  #takenFrom(rank: number): number {
    let bytes = 0;
    for (const { budget, failsOver, yields } of this.#members)
      bytes += yields <= rank ? this.#weightOf(failsOver) * budget.bytes : Math.min(budget.bytes, budget.reserveBytes);
    return bytes;
  }
}
