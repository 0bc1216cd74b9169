/** Counts the recent uses of topics on one shard. Counting a known use allocates nothing and reads no clock. */
import type { TopicId } from '../ids.ts';
import { KIB } from '../limits.ts';
import type { NewMessage, PublishOutcome } from '../message.ts';
import { addTraffic, type Traffic } from './app-totals.ts';
import { type EmitMetric, OTHER } from './metrics.ts';
import type { Cause, ShardRefusals } from './refusals.ts';
import { namesAt, USE_PROTOCOLS, type Use, type UseProtocol, type UseRates, type UseRole } from './use.ts';

/** Rates cover the current window and the one before. */
const WINDOW_MS = 5_000;
const NAME_CHARS_MAX = 256;
/** Further pairs of a user and a protocol share the series `(other)`. */
const TOTALS_MAX = 2_000;
/** A user is idle after this many ticks without a use. */
const IDLE_TICKS = 600;
/** Idle users keep their totals while a shard has at most this many, so that a counter does not start again after a pause. */
const TOTALS_KEPT: Readonly<Record<UserKind, number>> = { app: Number.POSITIVE_INFINITY, account: 500, other: 100 };
const DETAILED_MAX = 10_000;

/** Twice as many entries, of about 300 bytes, take 4% of the heap. */
export const detailedUsesFor = (heapBytes: number): number => Math.min(DETAILED_MAX, Math.ceil(heapBytes / (16 * KIB)));

/** `other` is a user without an account, such as the subject of a token. */
export type UserKind = 'app' | 'account' | 'other';

interface Total extends Pick<Use, 'user' | 'protocol' | 'role'> {
  /** The user had an account when it was first counted. */
  readonly hadAccount: boolean;
  lastTick: number;
  messages: number;
  bytes: number;
  /** The part of the counts that is in the traffic of apps already. */
  passed?: readonly [messages: number, bytes: number];
}

interface Entry extends Use {
  /** Looked up by the next count. */
  total: Total | undefined;
  lastAt: number;
  window: number;
  messages: number;
  bytes: number;
  /** The counts of the window before. */
  olderMessages: number;
  olderBytes: number;
}

const keyOf = (topic: TopicId, protocol: UseProtocol, role: UseRole): number =>
  16 * topic + 2 * USE_PROTOCOLS.indexOf(protocol) + Number(role === 'consume');

export class ShardActivity {
  readonly refusals: ShardRefusals | undefined;
  readonly #detailedMax: number;
  readonly #exists: (topic: TopicId) => boolean;
  /** By group, user and {@link keyOf}. */
  readonly #index = new Map<string, Map<string, Map<number, Entry>>>();
  readonly #entries = new Set<Entry>();
  readonly #kindOf: (user: string) => UserKind;
  /** They outlast the entries. */
  readonly #totals = new Map<string, Total>();
  readonly #appIdOf: (user: string) => string | undefined;
  #appTraffic: Traffic = {};
  #latest: Entry | undefined;
  #now = 0;
  #ticks = 0;
  #window = 0;
  #windowAt = 0;
  #olderWindowAt = 0;

  constructor(
    detailedMax: number,
    exists: (topic: TopicId) => boolean,
    refusals?: ShardRefusals,
    kindOf: (user: string) => UserKind = () => 'other',
    appIdOf: (user: string) => string | undefined = () => undefined,
  ) {
    this.#appIdOf = appIdOf;
    this.#kindOf = kindOf;
    this.refusals = refusals;
    this.#detailedMax = detailedMax;
    this.#exists = exists;
  }

  get uses(): ReadonlySet<Use> {
    return this.#entries;
  }

  get window(): number {
    return this.#window;
  }

  /** The time that rates cover. */
  secondsAt(now: number): number {
    return Math.max(WINDOW_MS, now - this.#olderWindowAt) / 1_000;
  }

  /** Call about once a second, with the wall clock. */
  tick(now: number): void {
    this.#now = Math.floor(now);
    this.#ticks++;
    this.refusals?.tick(now);
    this.#passTotalsToApps();
    if (now >= this.#windowAt && now < this.#windowAt + WINDOW_MS) return;
    this.#olderWindowAt = this.#window === 0 || now < this.#windowAt ? now - WINDOW_MS : this.#windowAt;
    this.#windowAt = now;
    this.#window++;
  }

  produced(user: string, protocol: UseProtocol, topic: TopicId, messages: number, bytes: number): void {
    this.#count(this.#entry(user, protocol, 'produce', topic, ''), messages, bytes);
  }

  /** @param user undefined before a login. @param topic empty if the request concerns no single topic. */
  refused(user: string | undefined, protocol: UseProtocol, topic: string | TopicId, cause: Cause): void {
    this.refusals?.count(user ?? '', protocol, topic, cause);
  }

  /** Counts the messages that were accepted, once for each run with the same topic, and those that were refused. */
  published(
    user: string,
    protocol: UseProtocol,
    messages: readonly NewMessage[],
    outcomes?: readonly PublishOutcome[],
  ): void {
    for (let next = 0; next < messages.length; ) {
      const { topic } = messages[next] as NewMessage;
      let count = 0;
      let bytes = 0;
      for (; next < messages.length && (messages[next] as NewMessage).topic === topic; next++) {
        const outcome = outcomes?.[next];
        if (outcome !== undefined && 'fault' in outcome) {
          this.refused(user, protocol, topic, outcome.fault);
          continue;
        }
        count++;
        bytes += (messages[next] as NewMessage).value?.length ?? 0;
      }
      if (count > 0) this.produced(user, protocol, topic, count, bytes);
    }
  }

  /** Without messages, it notes that the consumer has asked for some or has committed an offset. */
  consumed(user: string, protocol: UseProtocol, topic: TopicId, via: string, messages = 0, bytes = 0): void {
    this.#count(this.#entry(user, protocol, 'consume', topic, via), messages, bytes);
  }

  /** Call it only for messages that are no use of a topic. It ignores a user who is not an app. */
  countForApp(user: string, role: UseRole, messages: number, bytes: number): void {
    const app = messages > 0 ? this.#appIdOf(user) : undefined;
    const row = role === 'produce' ? [messages, bytes, 0, 0] : [0, 0, messages, bytes];
    if (app !== undefined) addTraffic(this.#appTraffic, { [app]: row });
  }

  /** Returns what apps have sent and received since the last call. */
  takeAppTraffic(): Traffic {
    this.#passTotalsToApps();
    const traffic = this.#appTraffic;
    this.#appTraffic = {};
    return traffic;
  }

  #passTotalsToApps(): void {
    for (const total of this.#totals.values()) {
      const { user, role, messages, bytes, passed = [0, 0] } = total;
      this.countForApp(user, role, messages - passed[0], bytes - passed[1]);
      total.passed = [messages, bytes];
    }
  }

  report(now: number): (Use & UseRates)[] {
    const seconds = this.secondsAt(now);
    return [...this.#entries].map((entry) => {
      this.#advance(entry);
      const { topic, user, protocol, role, via, lastAt } = entry;
      const messagesPerSecond = (entry.olderMessages + entry.messages) / seconds;
      const bytesPerSecond = (entry.olderBytes + entry.bytes) / seconds;
      return { topic, user, protocol, role, via, lastAt, messagesPerSecond, bytesPerSecond };
    });
  }

  /** @param use one of {@link uses}. */
  forget(use: Use): void {
    const { topic, user, protocol, role, via } = use;
    const users = this.#index.get(via);
    users?.get(user)?.delete(keyOf(topic, protocol, role));
    if (users?.get(user)?.size === 0) users.delete(user);
    if (users?.size === 0) this.#index.delete(via);
    this.#entries.delete(use as Entry);
    this.#latest = undefined;
  }

  /** The users whose totals are no longer worth their room: deleted ones, and idle ones if there are many totals. */
  departedUsers(): string[] {
    const departed = new Set<string>();
    for (const total of this.#totals.values()) {
      const kind = this.#kindOf(total.user);
      if (this.#isDeleted(total) || (this.#isIdle(total) && this.#totals.size > TOTALS_KEPT[kind]))
        departed.add(total.user);
    }
    return this.idleAmong(departed);
  }

  /** Those of the users whom this shard has not counted lately. */
  idleAmong(users: Iterable<string>): string[] {
    const idle = new Set(users);
    for (const total of this.#totals.values())
      if (idle.has(total.user) && !this.#isIdle(total) && !this.#isDeleted(total)) idle.delete(total.user);
    return [...idle];
  }

  /** All shards of a node must forget a user together, because a sum that falls looks like a counter that has started again. */
  forgetUsers(users: readonly string[]): void {
    const forgotten = new Set(users);
    for (const [key, { user }] of this.#totals) if (forgotten.has(user)) this.#totals.delete(key);
    // An entry that was counted as `(other)` may get a total of its own now.
    for (const entry of this.#entries) entry.total = undefined;
  }

  #isIdle({ lastTick }: Total): boolean {
    return this.#ticks - lastTick >= IDLE_TICKS;
  }

  #isDeleted({ user, hadAccount, lastTick }: Total): boolean {
    return hadAccount && lastTick < this.#ticks && this.#kindOf(user) === 'other';
  }

  /** Apps come first, because the series beyond a limit are combined. */
  metrics(emit: EmitMetric): void {
    this.refusals?.metrics(emit);
    const totals = [...this.#totals.values()];
    const ofApps = new Set(totals.filter(({ user }) => this.#kindOf(user) === 'app'));
    for (const { user, protocol, role, messages, bytes } of new Set([...ofApps, ...totals])) {
      emit(`user_${role}d_messages`, [user, protocol], messages);
      emit(`user_${role}d_bytes`, [user, protocol], bytes);
    }
    for (const { user, role, messages, bytes } of ofApps) {
      emit(`app_${role}d_messages`, [user], messages);
      emit(`app_${role}d_bytes`, [user], bytes);
    }
  }

  #count(entry: Entry | undefined, messages: number, bytes: number): void {
    if (entry === undefined) return;
    this.#advance(entry);
    entry.lastAt = this.#now;
    entry.messages += messages;
    entry.bytes += bytes;
    entry.total ??= this.#totalOf(entry.user, entry.protocol, entry.role);
    entry.total.lastTick = this.#ticks;
    entry.total.messages += messages;
    entry.total.bytes += bytes;
  }

  #advance(entry: Entry): void {
    if (entry.window === this.#window) return;
    const isAdjacent = entry.window === this.#window - 1;
    entry.olderMessages = isAdjacent ? entry.messages : 0;
    entry.olderBytes = isAdjacent ? entry.bytes : 0;
    entry.messages = 0;
    entry.bytes = 0;
    entry.window = this.#window;
  }

  #entry(user: string, protocol: UseProtocol, role: UseRole, topic: TopicId, via: string): Entry | undefined {
    const last = this.#latest;
    if (last?.topic === topic && last.user === user && last.protocol === protocol && last.role === role)
      if (last.via === via) return last;
    const key = keyOf(topic, protocol, role);
    this.#latest = this.#find(via, user, key);
    if (this.#latest !== undefined || !this.#exists(topic)) return this.#latest;
    const { size } = this.#entries;
    const names = namesAt(
      size,
      this.#detailedMax,
      user.length > NAME_CHARS_MAX ? OTHER : user,
      via.length > NAME_CHARS_MAX ? '' : via,
    );
    const name = names.user !== user && this.#kindOf(user) === 'app' ? user : names.user;
    return this.#find(names.via, name, key) ?? this.#create(name, protocol, role, topic, names.via);
  }

  #find(via: string, user: string, key: number): Entry | undefined {
    return this.#index.get(via)?.get(user)?.get(key);
  }

  #create(user: string, protocol: UseProtocol, role: UseRole, topic: TopicId, via: string): Entry {
    const entry: Entry = {
      topic,
      user,
      protocol,
      role,
      via,
      total: undefined,
      lastAt: this.#now,
      window: this.#window,
      messages: 0,
      bytes: 0,
      olderMessages: 0,
      olderBytes: 0,
    };
    const users = this.#index.get(via) ?? new Map<string, Map<number, Entry>>();
    users.set(user, (users.get(user) ?? new Map<number, Entry>()).set(keyOf(topic, protocol, role), entry));
    this.#index.set(via, users);
    this.#entries.add(entry);
    return entry;
  }

  #totalOf(user: string, protocol: UseProtocol, role: UseRole): Total {
    const key = `${protocol} ${role} ${user}`;
    const known = this.#totals.get(key);
    if (known !== undefined) return known;
    const kind = this.#kindOf(user);
    if (this.#totals.size >= TOTALS_MAX && user !== OTHER && kind !== 'app')
      return this.#totalOf(OTHER, protocol, role);
    const total = { user, protocol, role, hadAccount: kind !== 'other', lastTick: 0, messages: 0, bytes: 0 };
    this.#totals.set(key, total);
    return total;
  }
}
