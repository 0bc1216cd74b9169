/**
 * Keeps code from running on the state of a newer version, and follows which partitions this node runs while the nodes'
 * versions differ. See model/components/actor-code.ts for the rule.
 *
 * Each partition records the newest version that it has stored, in the same transaction as that state, and older code
 * refuses the partition. The cluster's mark repeats the newest of these versions, so that a node knows it without opening
 * a partition. The mark is raised after the commit, and so never refuses old code because of a commit that failed. If a
 * crash comes between the two, the next node that opens the partition raises it, whichever code that node has.
 */
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { CallboardError } from '../../client/errors.ts';
import {
  ACTOR_CODE,
  type ActorCode,
  type Division,
  divide,
  type NodeCode,
  standInFor,
} from '../../model/components/actor-code.ts';
import type { NodeId } from '../../model/ids.ts';
import { DurableState } from '../worker/state.ts';
import { machineMs, type Wait } from '../worker-protocol.ts';
import type { KeyedTools } from './tools.ts';

const POLL_MS = 500;
/** A deployment that takes longer has probably been left unfinished, and counts as a stall. */
const WAITING_MS_MAX = 3_600_000;

/** It does not apply to a state topic that was restored or created again, which has another id. */
type Mark = readonly [stateTopic: number, version: number];

export const newerVersion = (stored: number, own: number): CallboardError =>
  new CallboardError(
    'INVALID_PLUGIN',
    `the actors have state of version ${stored}, which this code of version ${own} cannot read`,
  );

export class Versions {
  readonly #tools: KeyedTools;
  readonly #marks: DurableState;
  readonly #reports: DurableState;
  /** The one by which the partitions were last chosen. */
  #division: Division | undefined;
  /** Since when the version in effect is not this node's, on the monotonic clock. */
  #differsSince: number | undefined;
  #lastChoice = 0;
  #pollAt = 0;

  constructor(tools: KeyedTools) {
    this.#tools = tools;
    this.#marks = new DurableState(tools.broker, `plugin-start/${tools.plan.group}`);
    this.#reports = new DurableState(tools.broker, ACTOR_CODE);
  }

  /** Set while this node's code is newer than the version in effect. */
  get waiting(): string | undefined {
    const { version } = this.#tools;
    if (this.#division === undefined || this.#division.version >= version) return undefined;
    const { runners, version: older } = this.#division;
    const subject = runners.length === 1 ? `node ${runners[0]} has` : `nodes ${runners.join(', ')} have`;
    return `version ${version} takes effect once no live node has an older one; ${subject} version ${older}`;
  }

  /** Not empty if this node's code is older than the committed state, or has waited for too long. */
  get waits(): Wait[] {
    const { clock, version } = this.#tools;
    if (this.#division === undefined || this.#differsSince === undefined) return [];
    const { waiting } = this;
    const elapsedMs = clock.monotonic() - this.#differsSince;
    if (waiting !== undefined && elapsedMs < WAITING_MS_MAX) return [];
    const text = `all partitions: ${waiting ?? newerVersion(this.#division.version, version).message}`;
    return [{ since: machineMs() - elapsedMs, text, isFailure: true }];
  }

  /** @throws CallboardError INVALID_PLUGIN if the actors have state of a newer version. */
  async check(): Promise<void> {
    const committed = await this.#committed();
    if (committed > this.#tools.version) throw newerVersion(committed, this.#tools.version);
  }

  /** Call when a partition is known to have committed a state of this version. */
  async record(version: number): Promise<void> {
    if (version <= 1 || version <= (await this.#committed())) return;
    const { id } = await this.#tools.broker.topic(this.#tools.topics.state, false);
    await this.#marks.update<Mark>('version', (mark) => (mark?.[0] === id && mark[1] > version ? mark : [id, version]));
  }

  /** Returns the partitions that this node runs, given those that it leads. */
  async choose(led: readonly LedPartition[]): Promise<readonly LedPartition[]> {
    const { broker, clock, plan, version } = this.#tools;
    const choice = ++this.#lastChoice;
    const division = await this.#divide();
    // Of several choices that overlap, the tailer keeps the one that began last.
    if (choice === this.#lastChoice) {
      this.#division = division;
      this.#differsSince = division.version === version ? undefined : (this.#differsSince ?? clock.monotonic());
    }
    if (division.version !== version) return [];
    if (division.replaced.length === 0) return led;
    const selection = { patterns: plan.patterns, ledBy: division.replaced };
    const others = await broker.gateway<LedPartition[]>({ type: 'ledPartitions', ...selection });
    // A leader may have changed between the two requests.
    const own = new Set(led.map(({ id }) => id));
    return [...led, ...others.filter(({ id }) => !own.has(id) && standInFor(id, division) === broker.node)];
  }

  /** Call regularly. Resolves with whether the partitions must be chosen again. */
  async poll(): Promise<boolean> {
    const { clock } = this.#tools;
    if (this.#division === undefined || clock.monotonic() < this.#pollAt) return false;
    this.#pollAt = Number.POSITIVE_INFINITY;
    // While the metadata cannot be read, the last division stays.
    const division = await this.#divide().catch(() => this.#division);
    this.#pollAt = clock.monotonic() + POLL_MS;
    return JSON.stringify(division) !== JSON.stringify(this.#division);
  }

  async #divide(): Promise<Division> {
    const { broker, name, version } = this.#tools;
    // This node's own report may lag behind a reload or a restart.
    const nodes = new Map<NodeId, ActorCode>([[broker.node, { version }]]);
    const others = (await broker.gateway<NodeId[]>({ type: 'liveNodes' })).filter((node) => node !== broker.node);
    for (const node of others) {
      const report = await this.#reports.get<NodeCode>(String(node));
      if (report !== undefined && Object.hasOwn(report, name)) nodes.set(node, report[name] as ActorCode);
    }
    return divide(nodes, await this.#committed());
  }

  async #committed(): Promise<number> {
    const mark = await this.#marks.get<Mark>('version');
    if (mark === undefined) return 1;
    const state = await this.#tools.broker.findTopic(this.#tools.topics.state);
    return mark[0] === state?.id ? mark[1] : 1;
  }
}
