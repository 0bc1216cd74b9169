/**
 * Asks the distributors for the records that this coordinator's filters may match.
 *
 * Each request names the version of the filters, and brings the distributor's copy up to date if necessary. When a filter
 * is added, the coordinator drops its selections and abandons its requests. So it skips a record only if the distributor
 * knew all its present filters, however messages are delayed or lost.
 *
 * A filter counts as added as soon as the coordinator watches it for changes of retained messages, which is before the
 * subscription takes effect. The filters of ended subscriptions stay until the coordinator waits for a barrier and builds
 * a new summary.
 */
import type { Address } from '../../../runtime/actor.ts';
import type { Refused } from '../../../runtime/ask.ts';
import { FilterSummary } from '../../../src/core/routing/filter-summary.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { CREDIT_BYTES } from '../../messaging/credit.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import type { Selector } from '../../queue-coordinator/selections.ts';
import { distributorAddress, SELECT_MS, type SelectRequest, type SelectResponse, type Skipped } from '../contract.ts';
import { type Environment, RETAINED_COORDINATOR } from './environment.ts';
import type { SessionStore } from './session.ts';
import type { Sources } from './sources.ts';

export interface InterestOwner {
  /** The filters of the subscriptions in progress, which note retained messages before they apply. */
  pendingFilters(): Iterable<string>;
  skipped(counts: Skipped): void;
  /** Routing may rest between commits, so they should not wake the coordinator. */
  mayLag(): boolean;
}

/** The state of the requests for one log. */
interface Line {
  request: { readonly number: number; offset: number; readonly until: number | undefined } | null;
  /** From the latest response. Below `resumesAt`, all records that its selection does not cover must be read. */
  first: number;
  resumesAt: number;
  /** The latest response has covered all that the distributor had read. */
  isAtEnd: boolean;
  /** After a failure, the partition is read until this monotonic time. */
  pausedUntil: number;
}

const EVERYTHING = Number.POSITIVE_INFINITY;
const PAUSE_MS = 1_000;
const URGENT_MS = 5_000;
/** Ended subscriptions still attract records for this long, plus the time below for each remaining one. */
const REBUILD_MS = 5_000;
const REBUILD_MS_PER_FILTER = 0.1;

export class Interest implements Selector {
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #table: SessionStore['matcher']['table'];
  readonly #owner: InterestOwner;
  readonly #lines = new Map<PartitionId, Line>();
  /** The version of the summary that each distributor was sent last, by its name. */
  readonly #sent = new Map<string, number>();
  /** Null until it is first needed, so that a replay does not build it. */
  #summary: FilterSummary | null = null;
  #isRebuildDue = false;

  constructor(environment: Environment, sources: Sources, store: SessionStore, owner: InterestOwner) {
    this.#environment = environment;
    this.#sources = sources;
    this.#table = store.matcher.table;
    this.#owner = owner;
    this.#table.observer = { added: (filter) => this.add(filter), removed: () => this.#rebuildLater() };
  }

  /** Call before a filter applies, and after {@link InterestOwner.pendingFilters} has begun to list it. */
  add(filter: string): void {
    if (!this.#summary?.add(filter.split('/'))) return;
    if (this.#summary.isCrowded) this.#summary = this.#build();
    this.#invalidate();
    this.#rebuildLater();
  }

  select(log: PartitionId, offset: number): 'loading' | 'end' | number {
    const { host } = this.#environment;
    const prefix = this.#sources.prefixTextOf(host.topics.ownerOf(log)?.topic.id as TopicId);
    if (prefix === undefined) return EVERYTHING;
    const line = this.#lineOf(log);
    if (offset < line.resumesAt) return offset < line.first ? line.first : line.resumesAt;
    if (line.pausedUntil > 0 && host.context.monotonic() < line.pausedUntil) return EVERYTHING;
    const until = host.selections.demandedIn(log) ?? (line.isAtEnd ? undefined : offset);
    const { request } = line;
    if (request?.offset !== offset || (until !== undefined && request.until === undefined))
      this.#ask(log, line, prefix, offset, until);
    return line.request?.until === undefined ? 'end' : 'loading';
  }

  demanded(log: PartitionId): void {
    if (this.#lines.get(log)?.request) this.#environment.host.selections.wake(log);
  }

  /** Asks a distributor on another node for what it has read so far, which mostly saves the demand's round trip. */
  expectDemand(log: PartitionId): void {
    const line = this.#lines.get(log);
    if (!line?.request || this.#distributorOf(log).node === this.#environment.metadata.node) return;
    line.isAtEnd = false;
    this.select(log, line.request.offset);
  }

  reset(log: PartitionId): void {
    this.#abandon(this.#lines.get(log));
    this.#lines.delete(log);
  }

  /** The prefix of a topic may have changed. */
  mappingsChanged(): void {
    this.#invalidate();
  }

  #lineOf(log: PartitionId): Line {
    const line = this.#lines.get(log) ?? { request: null, first: 0, resumesAt: 0, isAtEnd: false, pausedUntil: 0 };
    this.#lines.set(log, line);
    return line;
  }

  #invalidate(): void {
    for (const [log, line] of this.#lines) {
      this.#abandon(line);
      this.#environment.host.selections.drop(log);
    }
  }

  #abandon(line: Line | undefined): void {
    if (!line?.request) return;
    this.#environment.host.context.forget(line.request.number);
    line.request = null;
  }

  #ask(log: PartitionId, line: Line, prefix: string, offset: number, until: number | undefined): void {
    const { host, metadata } = this.#environment;
    const to = this.#distributorOf(log);
    this.#summary ??= this.#build();
    const { version } = this.#summary;
    const sent = this.#sent.get(to.name);
    const update = sent === version ? undefined : this.#summary.updateAfter(sent);
    const leaderEpoch = metadata.clustered ? (metadata.cluster.placementOf(log)?.epoch ?? -1) : 0;
    const epoch = host.selections.epochOf(log);
    this.#abandon(line);
    this.#sent.set(to.name, version);
    const number = host.context.ask<SelectRequest, SelectResponse>(
      to,
      {
        type: 'select',
        log,
        leaderEpoch,
        offset,
        prefix,
        version,
        credit: until === undefined && !this.#owner.mayLag() ? CREDIT_BYTES : 0,
        isLocal: to.node === metadata.node && log % host.context.shards === host.context.shard,
        ...(update && { update }),
        ...(until !== undefined && { until }),
        ...(host.log === RETAINED_COORDINATOR && { storesRetained: true }),
      },
      (response) => {
        if (response.type === 'selected') return this.#received(log, line, epoch, response);
        line.request = null;
        this.#failed(log, line, to, until === undefined, response);
      },
      host.context.monotonic() + (until === undefined ? SELECT_MS : URGENT_MS),
    );
    line.request = { number, offset, until };
  }

  #received(log: PartitionId, line: Line, epoch: number, response: SelectResponse): void {
    const { first, next, bytes, runs, ticket: topicSequence, resumesAt, skipped } = response;
    const { host } = this.#environment;
    const request = line.request as NonNullable<Line['request']>;
    line.isAtEnd = first <= Math.max(request.offset, host.routedTo(log) ?? 0) && next === resumesAt;
    request.offset = resumesAt;
    if (!response.continues) line.request = null;
    line.first = first;
    line.resumesAt = resumesAt;
    line.pausedUntil = 0;
    host.selections.accept({ log, epoch, first, next, bytes, runs, ticket: topicSequence });
    if (skipped !== undefined) this.#owner.skipped(skipped);
  }

  #failed(log: PartitionId, line: Line, distributor: Address<never>, mayIdle: boolean, { fault }: Refused): void {
    const { host } = this.#environment;
    if (fault.code !== 'TIMED_OUT' || !mayIdle) {
      this.#sent.delete(distributor.name);
      line.isAtEnd = false;
      line.pausedUntil = host.context.monotonic() + PAUSE_MS;
    }
    host.selections.drop(log);
  }

  #distributorOf(log: PartitionId): Address<SelectRequest> {
    const { host, metadata } = this.#environment;
    return leaderAddress(metadata, log, (node) => {
      const shards =
        node === metadata.node ? host.context.shards : metadata.cluster.nodes.get(node)?.shardTokens.length;
      return distributorAddress(node, log % (shards || 1));
    });
  }

  #build(): FilterSummary {
    // The gap in the versions makes every distributor get the whole summary.
    const summary = new FilterSummary(2 * this.#table.size, (this.#summary?.version ?? 0) + 1);
    this.#table.forEachFilter((levels) => summary.add(levels));
    for (const filter of this.#owner.pendingFilters()) summary.add(filter.split('/'));
    return summary;
  }

  /** Waits for a barrier, because the records that routing has yet to pass will be read whole. */
  #rebuildLater(): void {
    const { host } = this.#environment;
    if (this.#isRebuildDue || this.#summary === null) return;
    this.#isRebuildDue = true;
    host.after(REBUILD_MS + REBUILD_MS_PER_FILTER * this.#table.size, () =>
      host.barrier(() => {
        const summary = this.#build();
        this.#isRebuildDue = false;
        if (this.#summary?.equals(summary)) return;
        this.#summary = summary;
        this.#invalidate();
      }),
    );
  }
}
