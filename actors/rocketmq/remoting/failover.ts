/**
 * Helps clients to leave a dead node before their next route poll, which is up to 30 s away. The protocol has no way to
 * announce a new route, so this builds on two habits of the Java and Go clients:
 *
 * - A producer retries a failed send at another broker. The other nodes are therefore listed as spare brokers that
 *   accept sends to the same queues.
 * - A rebalancing consumer picks a random broker of each topic, and asks for the route again if that has no address. The
 *   route of its retry topic therefore has such entries, and the spare brokers, which keep it connected to all nodes. When
 *   a node is lost, the others make it rebalance until it has very probably picked one of those.
 *
 * Tools would count the spare brokers' data again, so only connections that are known to send or consume get them.
 */
import type { NodeId } from '../../../src/model/ids.ts';
import { BROKER_NAME, groupOfRetryTopic, wireName } from '../../../src/protocols/rocketmq/names.ts';
import type { Task } from '../../messaging/task.ts';
import type { Caller } from '../caller.ts';
import type { MemberListName } from '../contract.ts';
import { askRegistry } from '../memberships.ts';
import { attempt, run } from '../outcomes.ts';
import { positionsOf } from '../positions.ts';
import { remember } from '../session.ts';
import { otherNodes } from './nodes.ts';
import { type Exchange, oneWayFrame, type Peer, TO_CLIENT } from './peer.ts';

const SPARES_MAX = 2;
/** The 5.x Java client rebalances at most once a second. */
const REPEAT_MS = 500;
/** A consumer that picks an entry without an address twice in a row skips its retry topic in that rebalance. */
const REPEATS = 20;
/** With three for each real entry, 1 in 256 consumers has not fetched the route after four rebalances. */
const BLANKS_PER_BROKER = 3;
/**
 * The 5.x Java client fails the pulls on a closed connection only if it handles the close before any thread reconnects.
 * Otherwise they time out after 30 s. A rebalance reconnects, so it must not follow the loss at once.
 */
const CLOSE_HANDLED_MS = 300;
const NODE_CHECK_MS = 500;

/** A consumer of a new group may ask for its route again after it has joined through another node. */
const START_MS = 10_000;

export interface RouteBroker {
  readonly brokerName: string;
  readonly brokerAddrs: Readonly<Record<number, string | null>>;
}

function* isNew(caller: Caller, group: string): Task<boolean> {
  const members = yield* askRegistry(caller.session, { type: 'list', roster: `consumer:${group}` });
  return members.length === 0 && (yield* positionsOf(caller, group)).size === 0;
}

/**
 * A starting consumer asks for its routes before it joins, just like a tool, and keeps them until its next poll. Only if
 * the group has never been used is there nothing that a tool could get wrong.
 */
function* isConsumer(peer: Peer, caller: Caller, group: string, retryTopic: string): Task<boolean> {
  const { context, requestContext } = peer.session.connection;
  const isKnown = (): boolean =>
    peer.memberships.get(`consumer:${group}`) !== undefined || (peer.starting.get(group) ?? 0) > context.monotonic();
  if (!isKnown() && requestContext.metadata.topic(retryTopic) === undefined)
    if ((yield* attempt(isNew(caller, group))) === true) remember(peer.starting, group, context.monotonic() + START_MS);
  // A starting consumer has two threads, so its heartbeat may have arrived meanwhile.
  return isKnown();
}

/** The brokers to add to a topic's route. The reply topic has no data that a tool could count, so it always gets them. */
export function* spareBrokers(
  { peer, caller, command }: Exchange,
  topic: string,
  isReplyTopic: boolean,
): Task<RouteBroker[]> {
  const { session } = peer;
  const spares = otherNodes(peer)
    .slice(0, SPARES_MAX)
    .map(({ node, address }) => ({ brokerName: `${BROKER_NAME}-${node}`, brokerAddrs: { 0: address } }));
  if (spares.length === 0 || isReplyTopic) return spares;
  // The Go client asks for routes on connections of their own, and has no tools.
  const isGo = command.language === 'GO';
  const group = groupOfRetryTopic(topic);
  if (group === null) {
    const id = caller.knownTopic(topic)?.id;
    return id !== undefined && (isGo || session.sentTo.has(id)) ? spares : [];
  }
  if (!isGo && !(yield* isConsumer(peer, caller, group, topic))) return [];
  // The blank entries come before the real one of their name, which replaces them in the client's table of addresses.
  // Java fails on an empty map, and Go takes null for an address.
  const blank = { brokerName: spares[0]?.brokerName ?? '', brokerAddrs: isGo ? {} : { 1: null } };
  return [...new Array<RouteBroker>(BLANKS_PER_BROKER * (spares.length + 1)).fill(blank), ...spares];
}

/** Tells a connection's consumers to rebalance, and registers its clients again when a node is lost. */
export class Rebalances {
  readonly #peer: Peer;
  /** How many more times each group is told to rebalance. */
  readonly #repeats = new Map<MemberListName, number>();
  /** Monotonic ms. */
  #quietUntil = 0;
  /** The nodes that were reachable at the last check. Null until the checks begin. */
  #nodes: readonly NodeId[] | null = null;

  constructor(peer: Peer) {
    this.#peer = peer;
  }

  membersChanged(memberList: MemberListName): void {
    this.#request(memberList, this.#peer.session.connection.requestContext.metadata.clustered ? REPEATS : 1);
  }

  /** Call after each request. Only consumers and requesters depend on their registration. */
  watchNodes(): void {
    const { memberships, connection } = this.#peer.session;
    if (this.#nodes !== null || !connection.requestContext.metadata.clustered) return;
    if (memberships.memberLists.some((memberList) => /^(consumer|requester):/.test(memberList))) run(this.#pollNodes());
  }

  /** An actor's watches are kept by name, so it cannot watch the same actor on each node instead. */
  *#pollNodes(): Task {
    const { session } = this.#peer;
    for (this.#nodes = []; session.connection.open; yield* session.sleep(NODE_CHECK_MS)) this.#checkNodes();
  }

  #checkNodes(): void {
    const { memberships, connection } = this.#peer.session;
    const { metadata, isReachable } = connection.requestContext;
    const isUp = (node: NodeId): boolean => isReachable(node) && !metadata.wasJustLost(node);
    const before = this.#nodes;
    if (before === null) return;
    this.#nodes = metadata.cluster.members.map(({ id }) => id).filter(isUp);
    if (before.every(isUp)) return;
    this.#quietUntil = connection.context.monotonic() + CLOSE_HANDLED_MS;
    // The registry may know the client by its connection to the lost node.
    memberships.scheduleRejoin();
    for (const memberList of memberships.memberLists)
      if (memberList.startsWith('consumer:')) this.#request(memberList, REPEATS);
  }

  #request(memberList: MemberListName, times: number): void {
    const left = this.#repeats.get(memberList);
    this.#repeats.set(memberList, Math.max(left ?? 0, times));
    if (left === undefined) run(this.#repeat(memberList));
  }

  *#repeat(memberList: MemberListName): Task {
    const { session } = this.#peer;
    const fields = { consumerGroup: wireName(memberList.replace('consumer:', '')) };
    while (this.#repeats.get(memberList)) {
      this.#checkNodes();
      const left = this.#repeats.get(memberList) ?? 0;
      const quietMs = this.#quietUntil - session.connection.context.monotonic();
      if (quietMs > 0) {
        yield* session.sleep(Math.ceil(quietMs));
        continue;
      }
      this.#repeats.set(memberList, left - 1);
      this.#peer.push(oneWayFrame({ code: TO_CLIENT.consumersChanged, fields }));
      if (left > 1) yield* session.sleep(REPEAT_MS);
    }
    this.#repeats.delete(memberList);
  }
}
