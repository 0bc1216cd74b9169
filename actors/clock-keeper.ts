/**
 * Keeps the broker's time. A standalone node follows its machine's clock, a controller the majority of the members' clocks,
 * and every other node the controller. A step is only followed once it has lasted. Kind `clock-keeper`, started with the
 * node; see docs/contributing/time.md.
 *
 * A new cluster has no agreed time yet. Its nodes register with the node that creates it without waiting for the time, and
 * that controller sets the time from their machines' clocks. They can therefore become leaders before they have the
 * cluster's time, but do not report that they are ready until they have it.
 *
 * Every second, the controller asks each node for the time on its machine's clock, and the node in turn asks the
 * controller for the broker's time.
 *
 * A response tells the other node's time only to within the round trip of the request, so it yields a range of possible
 * times. A node corrects its own time just far enough to fall within that range. A slow link widens the range, and so
 * is never mistaken for a wrong clock.
 *
 * Lives on: shard 0. View: this node's clock, and on the controller those of all nodes.
 */
import type { Actor, Address, Context, PeersChanged } from '../runtime/actor.ts';
import { onNode } from '../runtime/address.ts';
import {
  EARLIEST_TIME,
  type ForwardStep,
  type OldTime,
  SKEW_MS_MIN,
  STEP_WAIT_MS,
  TICK_MS,
} from '../runtime/broker-time.ts';
import type { NodeId } from '../src/model/ids.ts';
import type { ShardMetadata } from '../src/model/metadata/shared-metadata.ts';
import { RaftStatus } from './cluster/contract.ts';

interface Reading {
  readonly type: 'time';
  /** From the request, on the monotonic clock of its sender. */
  readonly askedAt: number;
  readonly machine: number;
  /** Null until the sender's time is set. */
  readonly broker: { readonly now: number; readonly pendingMs: number; readonly steps: readonly ForwardStep[] } | null;
  readonly oldTime?: OldTime;
}

interface AskTime {
  readonly type: 'askTime';
  readonly askedAt: number;
  /** The receiver asks back. */
  readonly isController: boolean;
}

type Inbox = { readonly type: 'tick' } | AskTime | Reading | PeersChanged;

/** A node uses its own clock while that is this close to the agreed time. */
const AGREEING_MS = 100;
const READING_AGE_MS_MAX = 5_000;
/** How long the first controller waits for further nodes while no majority of the clocks agrees. */
const START_WAIT_MS = 5_000;
const START_TICK_MS = 50;

const keeperAddress = (node: NodeId): Address<Inbox> => ({ node, name: 'clock-keeper', incarnation: 0 });

export interface ClockKeeperInit {
  readonly metadata: ShardMetadata;
  /** Simulations shorten {@link STEP_WAIT_MS}. */
  readonly stepWaitMs?: number;
}

class ClockKeeper implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #metadata: ShardMetadata;
  readonly #stepWaitMs: number;
  readonly #readings = new Map<NodeId, Reading & { readonly receivedAt: number }>();
  #controllingSince = Number.POSITIVE_INFINITY;
  #pendingSince: number;
  #loggedSkewMs = 0;
  #loggedLagMs = 0;

  constructor(context: Context<Inbox>, { metadata, stepWaitMs = STEP_WAIT_MS }: ClockKeeperInit) {
    this.#stepWaitMs = stepWaitMs;
    this.#context = context;
    this.#metadata = metadata;
    this.#pendingSince = context.monotonic();
    if (context.time.isStarted) this.#tick();
  }

  receive(message: Inbox, from: Address): void {
    const context = this.#context;
    if (message.type === 'tick') this.#tick();
    else if (message.type === 'time') this.#received(from.node, message);
    else if (message.type === 'peersChanged') this.#ask(this.#peers.filter((node) => this.#trusts(node)));
    else {
      const { time } = context;
      const now = time.now();
      const broker = time.isSet ? { now, pendingMs: time.pendingMs, steps: time.steps } : null;
      const reading: Reading = { type: 'time', askedAt: message.askedAt, machine: now + time.skewMs, broker };
      const { oldTime } = time;
      context.reply(from, oldTime[1] > 0 ? { ...reading, oldTime } : reading);
      if (message.isController) this.#ask([from.node]);
    }
  }

  #tick(): void {
    const context = this.#context;
    const { time } = context;
    const { clustered, cluster } = this.#metadata;
    time.tick(!clustered);
    const isController = clustered && cluster.info.controller === context.node;
    this.#controllingSince = isController ? Math.min(this.#controllingSince, context.monotonic()) : Infinity;
    if (!clustered) this.#steer(time.skewMs);
    else if (isController) {
      this.#steerByMajority();
      this.#ask(this.#peers, true);
    } else if (!time.isSet) this.#ask(this.#peers.filter((node) => node === cluster.info.controller));
    if (time.isSet) this.#report();
    this.#reportOldTime();
    context.after(time.isSet ? TICK_MS : START_TICK_MS, { type: 'tick' });
  }

  get #peers(): NodeId[] {
    return this.#context.peers?.status().flatMap(({ node, connected }) => (connected ? [node] : [])) ?? [];
  }

  /** A node that starts takes the time from any peer. */
  #trusts(node: NodeId): boolean {
    return !this.#context.time.isSet || this.#metadata.cluster.info.controller === node;
  }

  #ask(nodes: readonly NodeId[], isController = false): void {
    const context = this.#context;
    const request: AskTime = { type: 'askTime', askedAt: context.monotonic(), isController };
    for (const node of nodes) context.send(onNode(context.node, keeperAddress(node)), request);
  }

  #received(node: NodeId, reading: Reading): void {
    const { time } = this.#context;
    const received = { ...reading, receivedAt: this.#context.monotonic() };
    this.#readings.set(node, received);
    const { broker, oldTime } = reading;
    if (oldTime !== undefined) time.noteOldTime(oldTime);
    if (broker === null || !this.#trusts(node)) return;
    // The round trip leaves a range. A node that starts prefers its machine's clock within it, and any other its own time.
    const aheadMs = this.#orOwnClock(this.#aheadMs(broker.now, received, time.isSet ? 0 : time.skewMs));
    if (!time.isSet) time.adopt(aheadMs, broker.steps);
    else if (Math.abs(aheadMs) > SKEW_MS_MIN) this.#step(aheadMs, this.#endOfMissedStep(aheadMs, broker.steps));
    else time.adjust(aheadMs);
    time.pendingMs = broker.pendingMs;
    this.#pendingSince = received.receivedAt;
  }

  /**
   * Where the controller's latest step ended, if that is the step that this node follows now. With a later end, what the
   * cluster has written since would look older than the step, and be shifted a second time.
   */
  #endOfMissedStep(aheadMs: number, steps: readonly ForwardStep[]): number | undefined {
    const [to = 0, by = 0] = steps.at(-1) ?? [];
    const [knownTo = 0] = this.#context.time.steps.at(-1) ?? [];
    return to > knownTo && Math.abs(by - aheadMs) <= SKEW_MS_MIN ? to : undefined;
  }

  /** How far a peer's clock is ahead of this node's time: the possible value that is closest to `preferredMs`. */
  #aheadMs(value: number, { askedAt, receivedAt }: { askedAt: number; receivedAt: number }, preferredMs = 0): number {
    const least = value + (this.#context.monotonic() - receivedAt) - this.#context.now();
    return Math.min(Math.max(preferredMs, least), least + (receivedAt - askedAt));
  }

  #orOwnClock(aheadMs: number): number {
    const { skewMs } = this.#context.time;
    return Math.abs(skewMs - aheadMs) <= AGREEING_MS ? skewMs : aheadMs;
  }

  /** Moves only as far as a majority of the members' clocks is ahead or behind, so a minority never moves the time. */
  #steerByMajority(): void {
    const context = this.#context;
    const { info, members } = this.#metadata.cluster;
    const others = info.formed ? members.flatMap(({ id }) => (id === context.node ? [] : [id])) : this.#peers;
    const clocks = [context.time.skewMs];
    for (const node of others) {
      const reading = this.#readings.get(node);
      if (reading !== undefined && context.monotonic() - reading.receivedAt <= READING_AGE_MS_MAX)
        clocks.push(this.#aheadMs(reading.machine, reading));
    }
    clocks.sort((a, b) => a - b);
    let majority = ((others.length + 1) >> 1) + 1;
    if (!context.time.isSet) {
      const agree = clocks.some((ms, index) => (clocks[index + majority - 1] ?? Infinity) - ms <= SKEW_MS_MIN);
      // A node that is cut off may only have been the controller in its last run.
      const isElected = RaftStatus.of({ metadata: this.#metadata }).hasController();
      const hasWaited = isElected && context.monotonic() - this.#controllingSince >= START_WAIT_MS;
      if (!agree && clocks.length <= others.length && !hasWaited) return;
      // The voters may be a minority of the members.
      if (clocks.length < majority) majority = (clocks.length >> 1) + 1;
    }
    const [ahead = 0, behind = 0] = [clocks.at(-majority), clocks[majority - 1]];
    // A cluster that starts has no time to keep, so it takes the earlier of two clocks unless that one has lost its date.
    const takesEarlier = ahead > 0 || (!context.time.isSet && context.now() + ahead >= EARLIEST_TIME);
    this.#steer(this.#orOwnClock(takesEarlier ? ahead : Math.min(0, behind)));
  }

  #steer(aheadMs: number): void {
    const context = this.#context;
    const { time } = context;
    if (!time.isSet) time.settle(aheadMs);
    else if (Math.abs(aheadMs) <= SKEW_MS_MIN) {
      time.adjust(aheadMs);
      time.pendingMs = 0;
    } else {
      if (Math.abs(aheadMs - time.pendingMs) > SKEW_MS_MIN) this.#pendingSince = context.monotonic();
      time.pendingMs = aheadMs;
      const hasLasted = context.monotonic() - this.#pendingSince >= this.#stepWaitMs;
      if (hasLasted && time.now() + aheadMs >= EARLIEST_TIME) this.#step(aheadMs);
    }
  }

  #step(ms: number, to?: number): void {
    this.#context.time.step(Math.round(ms), to);
    this.#context.count('clock_steps', 1);
    this.#context.log.warn({ seconds: secondsOf(ms) }, "the broker's time has followed a step of the clock");
  }

  #reportOldTime(): void {
    const { time, log } = this.#context;
    const [until, lagMs] = time.oldTime;
    if (lagMs === this.#loggedLagMs || until + lagMs < time.now()) return;
    this.#loggedLagMs = lagMs;
    if (lagMs > 0)
      log.warn(
        { behindSeconds: secondsOf(lagMs) },
        "producers' timestamps have not followed the step of the broker's time; check which clock is right",
      );
  }

  #report(): void {
    const { time, log } = this.#context;
    const { skewMs } = time;
    this.#context.gauge('clock_skew_seconds', secondsOf(skewMs));
    const isWrong = Math.abs(skewMs) > SKEW_MS_MIN;
    if (isWrong ? Math.abs(skewMs - this.#loggedSkewMs) <= SKEW_MS_MIN : this.#loggedSkewMs === 0) return;
    this.#loggedSkewMs = isWrong ? skewMs : 0;
    const fields = { aheadSeconds: secondsOf(skewMs) };
    if (!isWrong) log.info({}, "this machine's clock agrees with the broker's time again");
    else if (this.#metadata.clustered)
      log.warn(
        fields,
        "this machine's clock is skewed; using the cluster's time, which follows a majority of the clocks after two minutes",
      );
    else
      log.warn(
        fields,
        "this machine's clock has stepped; the broker's time follows in two minutes, unless the clock returns",
      );
  }
}

const secondsOf = (ms: number): number => Math.round(ms / 100) / 10;

export const makeClockKeeper = (context: Context<Inbox>, _key: string, init: ClockKeeperInit): Actor<Inbox> =>
  new ClockKeeper(context, init);
