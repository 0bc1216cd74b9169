/** Combines this node's links with the other nodes' reports into the controller's view of which nodes are alive. */
import type { Context } from '../../runtime/actor.ts';
import type { NodeId } from '../../src/model/ids.ts';
import type { ClusterNode } from '../../src/model/metadata/cluster.ts';
import { type Impairment, isUsable } from '../../src/model/metadata/health.ts';
import type { HeapRoom } from '../../src/model/metadata/heap-size.ts';
import type { NodeReport } from './contract.ts';

export class FailureDetector {
  readonly #context: Context<never>;
  readonly #reports = new Map<NodeId, NodeReport>();
  readonly #seenAlive = new Set<NodeId>();
  /** When a whole cluster restarts, the other nodes get until this time to appear. */
  readonly #graceUntil: number;

  constructor(context: Context<never>, failureTimeoutMs: number) {
    this.#context = context;
    this.#graceUntil = context.monotonic() + 2 * failureTimeoutMs;
  }

  /** Returns true if the report differs from the node's previous one. */
  record(node: NodeId, report: NodeReport): boolean {
    const isNew = JSON.stringify(this.#reports.get(node)) !== JSON.stringify(report);
    this.#reports.set(node, report);
    if (report.incarnation !== 0 && this.#context.peers?.isReachable(node)) this.#seenAlive.add(node);
    return isNew;
  }

  readonly isAlive = ({ id, incarnation, alive }: ClusterNode): boolean => {
    const report = this.#reports.get(id);
    if (report?.incarnation === incarnation && this.#context.peers?.isReachable(id)) return !report.stopping;
    return alive && this.#isStarting(id);
  };

  /** The node is shutting down, and able to complete its requests. */
  readonly isStopping = ({ id, incarnation }: ClusterNode): boolean => {
    const report = this.#reports.get(id);
    const isRunning = report?.incarnation === incarnation && this.#context.peers?.isReachable(id) === true;
    return isRunning && report.stopping && isUsable(report.impaired);
  };

  /** Whether a node that counts as alive has failed, is impaired or has a broken link. */
  seesFailure(members: readonly ClusterNode[]): boolean {
    const live = members.filter(({ alive }) => alive);
    return live.some(
      (node) =>
        !(this.isAlive(node) || this.isStopping(node)) ||
        !isUsable(this.impairmentOf(node)) ||
        live.some((other) => other !== node && !this.reaches(node.id, other.id)),
    );
  }

  readonly impairmentOf = ({ id, impaired }: ClusterNode): Impairment | undefined => {
    const report = this.#reports.get(id);
    return report === undefined ? impaired : report.impaired;
  };

  readonly setAsideBy = ({ id, setAside }: ClusterNode): number | undefined =>
    (this.#reports.get(id)?.setAside ?? setAside) || undefined;

  readonly roomOf = (node: NodeId): HeapRoom | undefined => this.#reports.get(node)?.room;

  readonly reaches = (from: NodeId, to: NodeId): boolean =>
    this.#isStarting(from) || this.#isStarting(to) || (this.#reports.get(from)?.reachable.includes(to) ?? true);

  #isStarting(node: NodeId): boolean {
    return !this.#seenAlive.has(node) && this.#context.monotonic() < this.#graceUntil;
  }
}
