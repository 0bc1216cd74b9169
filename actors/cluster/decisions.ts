/** Extends the catalog's decisions with cluster commands and the placement of partitions. */
import type { Catalog } from '../../src/core/catalog/catalog.ts';
import { checkCapacity, partitionsThatFit } from '../../src/core/catalog/cluster/capacity.ts';
import { applyCommand } from '../../src/core/catalog/cluster/commands.ts';
import { Draft } from '../../src/core/catalog/cluster/draft.ts';
import { placeTopic } from '../../src/core/catalog/cluster/placement.ts';
import { replaceRetiredNodes } from '../../src/core/catalog/cluster/reconciler.ts';
import type { TopicDefaults } from '../../src/core/catalog/decide.ts';
import { checkMetadataRoom, makeRoom } from '../../src/core/catalog/metadata-room.ts';
import type { CatalogRecord } from '../../src/core/catalog/record.ts';
import type { Allowance } from '../../src/model/access/access.ts';
import type { HeapAccount, HeapBudget } from '../../src/model/budgets/heap-account.ts';
import { type Fault, failed, ok, type Result } from '../../src/model/faults.ts';
import { FORMAT_11, FORMATS_DOCUMENTS, supports } from '../../src/model/features.ts';
import type { NodeId } from '../../src/model/ids.ts';
import type { ClusterCommand, RequestedMove } from '../../src/model/metadata/cluster-commands.ts';
import { type HeapRoom, leastRoom } from '../../src/model/metadata/heap-size.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { applyDefaults } from '../../src/model/topics/topic-defaults.ts';
import { type Decision, decideMutation, type Mutation } from '../catalog/requests.ts';

/** The budget counts the refusal only if giving up kept topics does not help. */
type Shortage = Fault & { readonly budget?: HeapBudget };
const shortageOf = (budget: HeapBudget, fault: Fault | null): Shortage | null => fault && { ...fault, budget };

interface ClusterMemory {
  /** The controller's account, which counts the refusals. */
  readonly heap: HeapAccount;
  roomOf(node: NodeId): HeapRoom | undefined;
}

/** @param moves the plan, if the message asks for a rebalance. */
export function decideInCluster(
  catalog: Catalog,
  message: Exclude<Mutation, { readonly type: 'describeQuorum' }>,
  defaults: TopicDefaults,
  now: number,
  memory: ClusterMemory,
  moves: readonly RequestedMove[] = [],
): Result<Decision> {
  const joining = message.type === 'cluster' && message.command.kind === 'register' ? message.command.node : undefined;
  const isRaised = catalog.shared.documents.get(FORMATS_DOCUMENTS, FORMAT_11.requested) !== undefined;
  if (joining && isRaised && !supports(joining, 'loggedCommits'))
    return failed('UNSUPPORTED_VERSION', `the cluster uses data format 11; upgrade node ${joining.id}`);
  if (message.type === 'cluster')
    return withRoom(
      catalog,
      [],
      (draft) => decideCommand(draft, message.command, memory, moves),
      () => ({ type: 'clusterChanged', request: message.request, moves }),
    );
  const room = leastRoom(catalog.shared.cluster.members.flatMap(({ id }) => memory.roomOf(id) ?? []));
  const decision = decideMutation(catalog, message, defaults, now, room);
  if (!decision.ok) return decision;
  const explicit = 'assignments' in message ? message.assignments : undefined;
  const allowance = 'allowance' in message ? message.allowance : undefined;
  const place = (draft: Draft, records: readonly CatalogRecord[]): Fault | null => {
    const topics = records.flatMap((record) => changedTopics(catalog, record));
    for (const topic of topics) {
      const fault = placeTopic(draft, catalog.storedTopic(topic.id), topic, explicit);
      if (fault !== null) return fault;
    }
    return (
      (topics.length > 0 ? checkReplicas(draft, memory) : null) ??
      (allowance && checkReplicaShare(catalog, draft, topics, room, allowance)) ??
      shortageOf(memory.heap.budgets.metadata, checkMetadataRoom(catalog, records, room, allowance))
    );
  };
  return withRoom(catalog, decision.value.records, place, decision.value.response);
}

/** Completes the records with the placement that `fill` drafts. Kept topics are given up if it fails only with them. */
function withRoom(
  catalog: Catalog,
  wanted: readonly CatalogRecord[],
  fill: (draft: Draft, records: readonly CatalogRecord[]) => Fault | null,
  response: Decision['response'],
): Result<Decision> {
  let draft = new Draft(catalog.shared.cluster);
  const check = (records: readonly CatalogRecord[]): Fault | null => {
    if (records !== wanted) draft = new Draft(catalog.shared.cluster);
    for (const record of records)
      if (record.type === 'topicGone')
        draft.removedPartitions.push(...(catalog.storedTopic(record.id)?.partitions ?? []));
    return fill(draft, records);
  };
  const fitted = makeRoom(catalog, wanted, check);
  if (!fitted.ok) {
    const { budget, ...refusal }: Shortage = fitted.fault;
    return { ok: false, fault: budget?.refused(refusal) ?? refusal };
  }
  const { records, givenUp } = fitted.value;
  if (givenUp.length > 0) check(records);
  // Every visible topic has leaders, so the placement is published after the last deletion and before a new topic.
  const at = records.findLastIndex(({ type }) => type === 'topicGone') + 1;
  return ok({ records: records.toSpliced(at, 0, ...draft.finish()), givenUp, response });
}

function decideCommand(
  draft: Draft,
  command: ClusterCommand,
  memory: ClusterMemory,
  moves: readonly RequestedMove[],
): Fault | null {
  const fault =
    applyCommand(
      draft,
      command.kind !== 'rebalance' ? command : { kind: 'move', moves: command.dryRun ? [] : moves },
    ) ?? checkOutcome(draft, command, memory);
  if (command.kind === 'rebalance' && !command.dryRun && draft.info.rebalanceDue)
    draft.info = { ...draft.info, rebalanceDue: false };
  return fault;
}

/** The registration gives a node's room without other state, and is known also while the node is down. */
function checkReplicas(draft: Draft, { heap, roomOf }: ClusterMemory): Fault | null {
  const excess =
    checkCapacity(draft, ({ shardReplicasMax }) => shardReplicasMax) ??
    checkCapacity(draft, ({ id }) => roomOf(id)?.replicasMax);
  return shortageOf(heap.budgets.partitions, excess);
}

function checkReplicaShare(
  catalog: Catalog,
  draft: Draft,
  topics: readonly Topic[],
  room: HeapRoom,
  allowance: Allowance,
): Fault | null {
  const growthOf = ({ id, partitions }: Topic) => partitions.length - (catalog.storedTopic(id)?.partitions.length ?? 0);
  const added = topics.reduce((sum, topic) => sum + growthOf(topic), 0);
  if (added <= 0) return null;
  const used = catalog.partitionCount;
  const size = partitionsThatFit(draft, used + added, room.replicasMax);
  return catalog.usage.partitions.check(allowance, added, {
    name: 'partitionMemory',
    size,
    used,
    code: 'INVALID_REQUEST',
  });
}

/** Checks that the nodes have room for the replicas that an operator's command sends them. */
function checkOutcome(draft: Draft, command: ClusterCommand, memory: ClusterMemory): Fault | null {
  if (command.kind === 'move' || command.kind === 'rebalance') return checkReplicas(draft, memory);
  if (command.kind !== 'removeNode' && (command.kind !== 'drain' || command.cancel)) return null;
  // The reconciler chooses the replacements later.
  const outcome = new Draft(draft.base);
  outcome.removedPartitions.push(...draft.removedPartitions);
  applyCommand(outcome, command);
  for (const group of outcome.groups.values()) replaceRetiredNodes(outcome, group);
  return checkReplicas(outcome, memory);
}

function changedTopics(catalog: Catalog, record: CatalogRecord): Topic[] {
  if (record.type === 'defaults')
    return [...catalog.topics()].map((topic) => applyDefaults(topic, record.changed ?? {}));
  return record.type === 'topic' ? [record.topic] : [];
}
