/**
 * Routing lags the log. A barrier hides the lag: it fetches the end offsets from the partition leaders, and passes once
 * routing has reached them. Each extension has a lane of barriers, which wait only for the topics that it follows, and
 * the native queues share one. So an MQTT broadcast does not hold up an AMQP declaration or a job's lookup. A question about
 * one native queue asks only for the ends of that queue's topics. A topic whose routing waits for a failing remote store is
 * left out, because it would hold up the requests for all other topics of the lane.
 */

import { assert } from '../../src/base/assert.ts';
import { type Follower, isQueueId } from '../../src/core/delivery/following.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import { RETRY_MS } from '../delivery/broker-client.ts';
import type { Routing } from './roles.ts';

export interface BarrierRequest {
  /** Topics to include although they may not be followed yet. */
  readonly topics: readonly TopicId[];
  /** Only the topics of this native queue matter, and not those of its whole lane. */
  readonly only?: number;
  passed(failure: Fault | null, ends: ReadonlyMap<PartitionId, number>): void;
}

/** Concurrent requests of a lane share one round of offset lookups. */
interface Round {
  readonly requests: readonly BarrierRequest[];
  readonly ends: Map<PartitionId, number>;
  missing: number;
  failure: Fault | null;
  /** An ordered topic has partitions that the round did not know of. */
  isStale: boolean;
}

interface Lane {
  readonly name: string;
  readonly requests: BarrierRequest[];
  round: Round | null;
}

/** Called before a log's end is looked up. The result is called with that end. */
type EndCheck = (log: PartitionId) => (end: number) => void;

/** Waits for all topics. No other lane passes meanwhile, because it ends the recovery after a start. */
export const EVERYONE = '*';

const laneOf = (follower: Follower): string => (isQueueId(follower) ? '' : follower);

export class Barriers {
  readonly #engine: Routing;
  readonly #checkEnd: EndCheck;
  readonly #all: Lane = { name: EVERYONE, requests: [], round: null };
  readonly #lanes = [this.#all];

  constructor(engine: Routing, checkEnd: EndCheck) {
    this.#engine = engine;
    this.#checkEnd = checkEnd;
  }

  /** The requests that have no round yet. */
  get pending(): number {
    return this.#lanes.reduce((sum, { requests }) => sum + requests.length, 0);
  }

  get isAwaited(): boolean {
    return this.#lanes.some(isActive);
  }

  /** {@link advance} would begin a round. */
  get isDue(): boolean {
    return this.#lanes.some(({ round, requests }) => round === null && requests.length > 0);
  }

  add(follower: Follower, request: BarrierRequest): void {
    const name = laneOf(follower);
    const lane = this.#lanes.find((one) => one.name === name);
    if (lane === undefined) this.#lanes.push({ name, requests: [request], round: null });
    else lane.requests.push(request);
  }

  rewound(log: PartitionId, end: number): void {
    for (const { round } of this.#lanes)
      if (round !== null && (round.ends.get(log) ?? 0) > end) round.ends.set(log, end);
  }

  /** @param isPaused routing has stopped, so barriers do not wait for it. */
  advance(isPaused: boolean): void {
    for (const lane of this.#lanes) {
      if (lane.round === null && lane.requests.length > 0) lane.round = this.#begin(lane);
      if (lane.round?.missing === 0 && (lane === this.#all || !isActive(this.#all)))
        this.#pass(lane, lane.round, isPaused);
    }
  }

  waitsForStore(log: PartitionId): boolean {
    const { state, reader } = this.#engine;
    return reader.isStalled(log, state.routed.get(log) ?? 0);
  }

  #topicOf(log: PartitionId): TopicId | undefined {
    return this.#engine.client.topics.ownerOf(log)?.topic.id;
  }

  #pass(lane: Lane, round: Round, isPaused: boolean): void {
    const { routed } = this.#engine.state;
    if (round.failure === null && !isPaused) {
      const lagging = [...round.ends].filter(
        ([log, end]) => (routed.get(log) ?? end) < end && !this.#engine.kept.hasLog(log),
      );
      for (const [log, end] of lagging) this.#engine.selections.demand(log, end);
      const stalled = new Set(lagging.filter(([log]) => this.waitsForStore(log)).map(([log]) => this.#topicOf(log)));
      if (lagging.some(([log]) => !stalled.has(this.#topicOf(log)))) return;
    }
    // A partition that is unfollowed and followed again in this round must not be read twice.
    for (const [log, offset] of routed) round.ends.set(log, offset);
    lane.round = null;
    if (round.isStale) lane.requests.unshift(...round.requests);
    else for (const { passed } of round.requests) passed(round.failure, round.ends);
  }

  #logsOf(lane: Lane, requests: readonly BarrierRequest[]): Set<PartitionId> {
    const { state, client, reader, kept } = this.#engine;
    const topics = new Set(requests.flatMap((request) => request.topics));
    const queues = new Set(requests.map(({ only }) => only));
    const isWanted = (follower: Follower): boolean =>
      queues.has(undefined) ? laneOf(follower) === lane.name : queues.has(follower as number);
    if (lane !== this.#all)
      for (const [topic, followers] of state.followers) if ([...followers].some(isWanted)) topics.add(topic);
    const logs = new Set(lane === this.#all ? [...state.routed.keys()].filter((log) => !kept.hasLog(log)) : []);
    for (const topic of topics) for (const log of client.topics.get(topic)?.partitions ?? []) logs.add(log);
    for (const log of logs) if (reader.isAbsent(log) && state.routed.has(log)) logs.delete(log);
    return logs;
  }

  #begin(lane: Lane): Round {
    const { client, reader } = this.#engine;
    const requests = lane.requests.splice(0);
    const logs = this.#logsOf(lane, requests);
    const round: Round = { requests, ends: new Map(), missing: logs.size, failure: null, isStale: false };
    for (const log of logs) {
      const width = client.topics.ownerOf(log)?.topic.partitions.length ?? 1;
      const check = this.#checkEnd(log);
      this.#engine.selections.expectDemand(log);
      reader.find(log, 'end', (response) => {
        assert(round.missing > 0, 'a barrier has got more end offsets than it asked for');
        if (response.type === 'found' && (response.ticket?.ends.length ?? 1) > width) {
          round.isStale = true;
          client.after(RETRY_MS, () => round.missing--);
          return;
        }
        round.missing--;
        if (response.type === 'found') {
          round.ends.set(log, response.offset);
          check(response.offset);
        } else if (response.fault.code !== 'UNKNOWN_PARTITION') round.failure = response.fault;
      });
    }
    return round;
  }
}

const isActive = ({ round, requests }: Lane): boolean => round !== null || requests.length > 0;
