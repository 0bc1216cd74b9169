/**
 * The broker's time of day, which all threads of a node read from shared memory. It advances with the monotonic clock, so
 * a step of the machine's clock does not move it. Only the `clock-keeper` actor does; see docs/contributing/time.md.
 */

export interface MachineClock {
  /** The wall clock, in Unix ms. */
  now(): number;
  /** Has the same origin in all threads. */
  monotonic(): number;
  /** Unlike the monotonic clock, this goes on while the machine sleeps. */
  uptimeMs?(): number;
}

/** The broker's time went forward by `by` ms, and was `to` afterwards. */
export type ForwardStep = readonly [to: number, by: number];

/**
 * Producers whose clocks were `lagMs` behind, because they had not taken a step, may have sent messages with timestamps up
 * to `until`.
 *
 * A stored timestamp does not always show which clock it came from. Suppose that the broker steps from 12:00 to 13:00, and
 * a producer keeps the old time. At 14:10, that producer stamps a message with 13:10. Later, this message looks just like
 * one that a producer with the new time sent an hour before.
 *
 * At its arrival, however, the timestamp is behind the broker's time by the size of the step, within a tolerance of two
 * minutes, or half the step if that is less. The broker notes that lag, and the latest timestamp that has arrived with it.
 * Every message whose timestamp is not later than the noted one, plus the tolerance, has its expiry extended by the lag.
 *
 * The clock keepers exchange this note, which takes some seconds to reach the other nodes and the plugins' processes. So
 * whenever those check a message's expiry, they also apply the same test themselves.
 */
export type OldTime = readonly [until: number, lagMs: number];

/** What a node remembers for its next start. */
export interface SavedTime {
  readonly at: number;
  readonly pendingMs: number;
  /** The clock keeper may not have noticed the latest step yet. */
  readonly skewMs: number;
  readonly steps: readonly ForwardStep[];
  readonly oldTime?: OldTime;
}

/** A larger difference between two clocks is a step or a skew. A smaller one is followed at once. */
export const SKEW_MS_MIN = 1_000;
/** 2025-01-01. An earlier date comes from a machine that has lost its clock. */
export const EARLIEST_TIME = 1_735_689_600_000;
export const TICK_MS = 1_000;
/** How long a step must last before the broker's time follows it. */
export const STEP_WAIT_MS = 120_000;

/** A machine's clock that is this close is used as it is, so that the broker agrees with local clients to the millisecond. */
const SAME_MS = 20;
/** A longer time between two ticks means that the process did not run. */
const STALL_MS = 3 * TICK_MS;
const STEPS_MAX = 8;
/** A deadline that lies more than a year into a step was set by another clock, which was right. */
const LIFETIME_MS_MAX = 365 * 24 * 3_600_000;
/** How long other nodes and the plugins' processes can take to hear of an {@link OldTime}. */
const HEARING_MS = 10_000;

/** The time is the monotonic clock plus BASE, SLEPT and STEPPED. Each change writes one of them, so no read is torn. */
const [STATE, BASE, SLEPT, STEPPED, STALLED, STARTED_AT] = [0, 1, 2, 3, 4, 5];
/** As of the latest tick. UPTIME_BASE is the uptime less the monotonic clock and SLEPT, so only a new sleep adds to it. */
const [TICKED_AT, UPTIME_BASE, TICKED_SKEW, IS_ALONE] = [6, 7, 8, 9];
const [PENDING, SAVED_SKEW, OLD_UNTIL, OLD_LAG, STEP_COUNT, STEPS] = [10, 11, 12, 13, 14, 15];
/** FOLLOWING: no node was started, so it is the machine's time. GUESSED: the same at the start. RESUMED: that of the last run. */
const [FOLLOWING, GUESSED, RESUMED, SET] = [0, 1, 2, 3];

export class BrokerTime {
  /** Pass this to the constructor in another thread. */
  readonly memory: SharedArrayBuffer;
  readonly #machine: MachineClock;
  readonly #slots: Float64Array;
  #isCopy = false;

  constructor(machine: MachineClock, memory = new SharedArrayBuffer(8 * (STEPS + 2 * STEPS_MAX))) {
    this.memory = memory;
    this.#machine = machine;
    this.#slots = new Float64Array(memory);
  }

  /** In Unix ms. */
  now(): number {
    const wall = this.#machine.now();
    if (this.#slots[STATE] === FOLLOWING) return wall;
    const awake = this.#awakeTime;
    const own = awake + this.#sleptMs(wall - awake);
    return Math.abs(wall - own) <= SAME_MS ? wall : Math.floor(own);
  }

  /** The time with which to compare a date that a client has set. During a pending step, a date must have passed by both clocks. */
  dateNow(): number {
    return this.now() - this.dateLagMs;
  }

  /** How far {@link dateNow} is behind {@link now}. */
  get dateLagMs(): number {
    return Math.max(0, -this.expectedStepMs);
  }

  /** Like {@link pendingMs}, but a standalone node knows it before the next tick, and it is 0 for a step that is never taken. */
  get expectedStepMs(): number {
    const ms = this.#get(IS_ALONE) === 1 ? this.skewMs : this.pendingMs;
    return Math.abs(ms) > SKEW_MS_MIN && this.now() + ms >= EARLIEST_TIME ? Math.round(ms) : 0;
  }

  /** Like {@link now}, without {@link steppedMs}. */
  steadyNow(): number {
    const { steppedMs } = this;
    const now = this.now();
    return steppedMs === this.steppedMs ? now - steppedMs : this.steadyNow();
  }

  /** The sum of the forward steps within the last `ms`. They must not count towards a lifetime of that length. */
  stepsWithin(ms: number): number {
    let sum = 0;
    for (let step = this.#get(STEP_COUNT) - 1; step >= 0; step--)
      if (this.now() - sum - ms < this.#get(STEPS + 2 * step)) sum += this.#get(STEPS + 2 * step + 1);
    return sum;
  }

  /** Use this in place of {@link now} to decide whether something with this lifetime has expired. */
  expiryTime(lifetimeMs: number): number {
    return this.now() - this.stepsWithin(lifetimeMs);
  }

  /** Like {@link expiryTime}, for the timestamps of clients, which may already follow a step back that is still pending. */
  retentionTime(lifetimeMs: number): number {
    return this.expiryTime(lifetimeMs) + Math.min(0, this.pendingMs);
  }

  /** For a deadline whose start is unknown. Moves it behind the forward steps that have passed over it. */
  restated(deadline: number, firstStep = 0): number {
    let moved = deadline;
    for (let step = firstStep; step < this.#get(STEP_COUNT); step++) {
      const by = this.#get(STEPS + 2 * step + 1);
      if (moved < this.#get(STEPS + 2 * step) - Math.max(0, by - LIFETIME_MS_MAX)) moved += by;
    }
    return moved;
  }

  /** Like {@link restated}, and also moves a deadline that lies beyond a step if its message is older than that step. */
  restatedSince(deadline: number, timestamp: number): number {
    if (timestamp < 0) return this.restated(deadline);
    // A deadline before the timestamp may come from another clock than the timestamp does.
    const first = timestamp <= deadline ? this.#stepsTakenBy(timestamp) : 0;
    const movedMs = Math.max(this.restated(timestamp, first) - timestamp, this.lagOf(deadline, timestamp));
    return Math.max(this.restated(deadline, first), deadline + movedMs);
  }

  /** How far the clock that has set a message's deadline may be behind, because it has not taken a step. */
  lagOf(deadline: number, timestamp: number): number {
    if (this.#get(STEP_COUNT) === 0 || timestamp < 0) return 0;
    const [until, lagMs] = this.oldTime;
    if (timestamp <= until) return lagMs;
    const hearsAtOnce = this.#get(IS_ALONE) === 1 && !this.#isCopy;
    if (hearsAtOnce) return 0;
    // If the deadline is the earlier one, the broker has replaced the producer's timestamp.
    const isFresh = deadline < timestamp && this.now() - timestamp <= HEARING_MS;
    return isFresh ? this.doubtMs : this.#stepsMissedBy(timestamp, HEARING_MS);
  }

  /** The sum of the latest steps, if this is a current timestamp of a clock that has not taken them. Otherwise 0. */
  #stepsMissedBy(timestamp: number, delayMsMax = 0): number {
    const now = this.now();
    let sum = 0;
    let missedMs = 0;
    for (let step = this.#get(STEP_COUNT) - 1; step >= 0 && timestamp >= EARLIEST_TIME; step--) {
      if (now - this.#get(STEPS + 2 * step) - sum > LIFETIME_MS_MAX) break;
      sum += this.#get(STEPS + 2 * step + 1);
      const ageMs = now - sum - timestamp;
      if (ageMs >= -toleranceOf(sum) && ageMs <= toleranceOf(sum) + delayMsMax) missedMs = sum;
    }
    return missedMs;
  }

  get oldTime(): OldTime {
    let sum = 0;
    for (let step = 0; step < this.#get(STEP_COUNT); step++) sum += this.#get(STEPS + 2 * step + 1);
    return [this.#get(OLD_UNTIL), Math.min(sum, this.#get(OLD_LAG))];
  }

  /**
   * How many of the steps a producer's clock had taken when it gave this timestamp. A clock that stepped with the machine's
   * gives timestamps from shortly before the step's end, which are nearer to the new time than to the old one.
   */
  #stepsTakenBy(timestamp: number): number {
    for (let step = this.#get(STEP_COUNT) - 1; step >= 0; step--) {
      const to = this.#get(STEPS + 2 * step);
      const by = this.#get(STEPS + 2 * step + 1);
      if (timestamp > to - 2 * STEP_WAIT_MS && timestamp > this.now() - by / 2) return step + 1;
    }
    return 0;
  }

  /**
   * By how much the time has stepped since it was `at`. Forward steps lie after `at`. A step back shows only in that `at`
   * lies in the future, so the time that has passed since is left out of it.
   */
  steppedSince(at: number): number {
    const ms = Math.min(this.restated(at), this.now()) - at;
    return Math.abs(ms) > SKEW_MS_MIN ? ms : 0;
  }

  /** How much later than {@link restated} the result of {@link restatedSince} can be, for a lifetime of up to a year. */
  get doubtMs(): number {
    if (this.#get(STEP_COUNT) === 0) return 0;
    const since = this.now() - LIFETIME_MS_MAX;
    return this.steps.reduce((sum, [to, by]) => sum + (to > since && by < LIFETIME_MS_MAX ? by : 0), 0);
  }

  /** The sum of the steps since the start. A running timer must move by as much as this changes. */
  get steppedMs(): number {
    return this.#get(STEPPED);
  }

  /** Like {@link steppedMs}, plus the time for which the machine slept or the process was stopped. */
  get skippedMs(): number {
    return this.#get(STEPPED) + this.#sleptMs() + this.#get(STALLED) + this.#stallMs;
  }

  /** How far the machine's clock is ahead. */
  get skewMs(): number {
    const skewMs = this.#machine.now() - this.now();
    return Math.abs(skewMs) <= SAME_MS ? 0 : skewMs;
  }

  /** The step that the broker's time will take unless the clocks return, or 0. */
  get pendingMs(): number {
    return this.#get(PENDING);
  }

  set pendingMs(ms: number) {
    this.#slots[PENDING] = ms;
  }

  /** The time since {@link start}. */
  get runningMs(): number {
    return this.#machine.monotonic() - this.#get(STARTED_AT) + this.#get(SLEPT);
  }

  get isStarted(): boolean {
    return this.#slots[STATE] !== FOLLOWING;
  }

  /** False from {@link start} until {@link settle} or {@link adopt}. Meanwhile the time may be too early. */
  get isSet(): boolean {
    return this.#slots[STATE] === SET || !this.isStarted;
  }

  get steps(): ForwardStep[] {
    const stepAt = (step: number): ForwardStep => [this.#get(STEPS + 2 * step), this.#get(STEPS + 2 * step + 1)];
    return Array.from({ length: this.#get(STEP_COUNT) }, (_, step) => stepAt(step));
  }

  get saved(): SavedTime {
    const { pendingMs, skewMs, steps, oldTime } = this;
    return { at: this.now(), pendingMs, skewMs, steps, ...(oldTime[1] > 0 && { oldTime }) };
  }

  /** For a child process, which has the same monotonic clock but cannot share the memory. */
  snapshot(): number[] {
    return [...this.#slots];
  }

  // ---- changes

  /** Takes the time of the parent process from its {@link snapshot}. */
  restore(snapshot: readonly number[]): void {
    this.#slots.set(snapshot);
    this.#isCopy = true;
  }

  /** Any thread calls this for a batch that has just arrived. A producer that still uses the old time may be the one that is right. */
  noteTimestamp(given: number, isReplaced: boolean): void {
    if (this.#get(STEP_COUNT) === 0) return;
    const lagMs = this.#stepsMissedBy(given);
    const timestamp = isReplaced ? this.now() : given;
    const marginMs = toleranceOf(lagMs);
    // The margin keeps the changes rare, because each is saved to disk.
    const isNew = timestamp + marginMs / 2 > this.#get(OLD_UNTIL) || lagMs > this.#get(OLD_LAG);
    if (lagMs > 0 && isNew) this.noteOldTime([timestamp + marginMs, lagMs]);
  }

  noteOldTime([until, lagMs]: OldTime): void {
    if (lagMs > this.#get(OLD_LAG)) this.#slots[OLD_LAG] = lagMs;
    if (until > this.#get(OLD_UNTIL)) this.#slots[OLD_UNTIL] = until;
  }

  /** Continues where the last run ended, because no earlier time can be right. */
  start(saved: SavedTime | null): void {
    this.#slots[BASE] = (saved?.at ?? this.#machine.now()) - this.#machine.monotonic();
    this.#slots[STARTED_AT] = this.#machine.monotonic();
    this.pendingMs = saved?.pendingMs ?? 0;
    this.#slots[SAVED_SKEW] = saved?.skewMs ?? 0;
    this.#setSteps(saved?.steps ?? []);
    this.#slots.set(saved?.oldTime ?? [0, 0], OLD_UNTIL);
    this.#slots[STATE] = saved === null ? GUESSED : RESUMED;
  }

  /** Ends the start, given how far the trusted clock is ahead. Only the part that can be downtime is taken at once. */
  settle(aheadMs: number): void {
    const lasting = [this.pendingMs, this.#get(SAVED_SKEW)].filter((stepMs) => stepMs <= aheadMs + SKEW_MS_MIN);
    const downMs = this.now() < EARLIEST_TIME ? 0 : Math.max(0, aheadMs - Math.max(0, ...lasting));
    const takenMs = this.#slots[STATE] === GUESSED || Math.abs(aheadMs - downMs) <= SKEW_MS_MIN ? aheadMs : downMs;
    this.adjust(takenMs);
    this.pendingMs = aheadMs - takenMs;
    this.#slots[STATE] = SET;
  }

  /** Ends the start with the time of another node. */
  adopt(aheadMs: number, steps: readonly ForwardStep[]): void {
    this.#setSteps(steps);
    this.adjust(aheadMs);
    this.#slots[STATE] = SET;
  }

  /** Corrects a drift. Timers are not told. */
  adjust(ms: number): void {
    this.#slots[BASE] = this.now() + ms - this.#machine.monotonic() - this.#sleptMs() - this.#get(STEPPED);
  }

  /** @param to the time right after the step. For a step that another node has taken earlier, it is that node's. */
  step(ms: number, to = this.now() + ms): void {
    if (ms > 0) this.#setSteps([...this.steps, [to, ms]]);
    this.#slots[STEPPED] = this.#get(STEPPED) + ms;
    this.#slots[TICKED_SKEW] = this.#get(TICKED_SKEW) - ms;
    this.pendingMs = 0;
    if (ms < 0) this.#setSteps(undone(this.steps, to, -ms));
  }

  /**
   * Call every {@link TICK_MS}.
   * @param isAlone the node follows its own machine's clock.
   */
  tick(isAlone = false): void {
    const now = this.#machine.monotonic();
    this.#slots[SLEPT] = this.#sleptMs();
    this.#slots[UPTIME_BASE] = this.#uptimeLeadMs - this.#get(SLEPT);
    this.#slots[TICKED_SKEW] = this.skewMs;
    this.#slots[STALLED] = this.#get(STALLED) + this.#stallMs;
    this.#slots[TICKED_AT] = now;
    this.#slots[IS_ALONE] = Number(isAlone);
  }

  get #awakeTime(): number {
    return this.#machine.monotonic() + this.#get(BASE) + this.#get(STEPPED);
  }

  get #uptimeLeadMs(): number {
    return this.#machine.uptimeMs === undefined ? 0 : this.#machine.uptimeMs() - this.#machine.monotonic();
  }

  /**
   * Time in which the machine slept has really passed, so it is not a step. Reading the uptime takes a system call, so it
   * is read only between a jump of the wall clock and the next tick.
   */
  #sleptMs(wallLeadMs = this.#machine.now() - this.#awakeTime): number {
    const knownMs = this.#get(SLEPT);
    const byWallMs = wallLeadMs - this.#get(TICKED_SKEW);
    if (byWallMs - knownMs <= SKEW_MS_MIN || this.#get(TICKED_AT) === 0) return knownMs;
    const sleptMs = Math.min(byWallMs, this.#uptimeLeadMs - this.#get(UPTIME_BASE));
    return sleptMs - knownMs > SKEW_MS_MIN ? sleptMs : knownMs;
  }

  get #stallMs(): number {
    const tickedAt = this.#get(TICKED_AT);
    const sinceMs = tickedAt === 0 ? 0 : this.#machine.monotonic() - tickedAt;
    return sinceMs > STALL_MS ? sinceMs - TICK_MS : 0;
  }

  #get(slot: number): number {
    return this.#slots[slot] as number;
  }

  #setSteps(steps: readonly ForwardStep[]): void {
    const kept = steps.slice(-STEPS_MAX);
    this.#slots.set(kept.flat(), STEPS);
    this.#slots[STEP_COUNT] = kept.length;
    this.#slots.set(this.oldTime, OLD_UNTIL);
  }
}

/** How far a timestamp can be from the old time, and still count as given by it. */
const toleranceOf = (stepMs: number): number => Math.min(stepMs / 2, STEP_WAIT_MS);

/** What is left of the forward steps after a step back to `time`. */
function undone(steps: readonly ForwardStep[], time: number, backMs: number): ForwardStep[] {
  let leftMs = backMs;
  const left: ForwardStep[] = [];
  for (const [to, by] of steps.toReversed()) {
    const undoneMs = to > time ? Math.min(by, leftMs) : 0;
    leftMs -= undoneMs;
    if (by - undoneMs > SKEW_MS_MIN) left.unshift([Math.min(to, time), by - undoneMs]);
  }
  return left;
}
