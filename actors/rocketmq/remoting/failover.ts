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
import type { Down, Message } from '../../../runtime/actor.ts';
import { formatHostPort } from '../../../src/model/host-port.ts';
import type { NodeId } from '../../../src/model/ids.ts';
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import { BROKER_NAME, groupOfRetryTopic, wireName } from '../../../src/protocols/rocketmq/names.ts';
import type { Task } from '../../messaging/task.ts';
import { metadataCacheAddress } from '../../metadata-cache/contract.ts';
import type { Caller } from '../caller.ts';
import type { Roster } from '../contract.ts';
import { askRegistry } from '../memberships.ts';
import { attempt, run } from '../outcomes.ts';
import { positionsOf } from '../positions.ts';
import { type Exchange, oneWayFrame, type Peer, TO_CLIENT } from './peer.ts';

const SPARES_MAX = 2;
/** The 5.x Java client rebalances at most once a second. */
const REPEAT_MS = 500;
const REPEATS_AFTER_LOSS = 20;
/** A consumer that picks an entry without an address twice in a row skips its retry topic in that rebalance. */
const REPEATS_AFTER_CHANGE = 7;

export interface RouteBroker {
  readonly brokerName: string;
  readonly brokerAddrs: Readonly<Record<number, string | null>>;
}

const isLoopback = (address: string): boolean => /^(localhost:|127\.|\[::1\])/.test(address);

/** The other live nodes that this connection's client can reach at addresses of their own. */
function otherNodes({ session, brokerAddress }: Peer): { readonly node: NodeId; readonly address: string }[] {
  const { metadata, isReachable } = session.connection.requestContext;
  return metadata.cluster.members.flatMap(({ id: node, alive, endpoints: { rocketmq } }) => {
    if (node === metadata.node || !alive || !isReachable(node) || metadata.wasJustLost(node) || !rocketmq) return [];
    const address = formatHostPort(rocketmq.host, rocketmq.port);
    return address === brokerAddress || (isLoopback(address) && !isLoopback(brokerAddress)) ? [] : { node, address };
  });
}

function* isNew(caller: Caller, group: string): Task<boolean> {
  const members = yield* askRegistry(caller.session, { type: 'list', roster: `consumer:${group}` });
  return members.length === 0 && (yield* positionsOf(caller, group)).size === 0;
}

/** The brokers to add to a topic's route. */
export function* spareBrokers({ peer, caller, command }: Exchange, topic: string): Task<RouteBroker[]> {
  const { session } = peer;
  const spares = otherNodes(peer)
    .slice(0, SPARES_MAX)
    .map(({ node, address }) => ({ brokerName: `${BROKER_NAME}-${node}`, brokerAddrs: { 0: address } }));
  if (spares.length === 0) return [];
  // The Go client asks for routes on connections of their own, and has no tools.
  const isGo = command.language === 'GO';
  const group = groupOfRetryTopic(topic);
  if (group === null) {
    const id = caller.knownTopic(topic)?.id;
    return id !== undefined && (isGo || session.sentTo.has(id)) ? spares : [];
  }
  if (isGo || session.memberships.get(`consumer:${group}`) !== undefined) {
    // Half of the entries are blank. They come before the real one of their name, which replaces them in the client's
    // table of addresses. Java fails on an empty map, and Go takes null for an address.
    const blank = { brokerName: spares[0]?.brokerName ?? '', brokerAddrs: isGo ? {} : { 1: null } };
    return [...new Array<RouteBroker>(spares.length + 1).fill(blank), ...spares];
  }
  // As in RocketMQ, a group that has never connected has no retry topic. Its first consumer asks again once it has joined.
  if (
    session.connection.requestContext.metadata.topic(topic) === undefined &&
    (yield* attempt(isNew(caller, group))) === true
  )
    throw new RocketmqError('unknownTopic', `topic ${topic} does not exist`);
  return [];
}

/** Call for each heartbeat of a consumer, so that {@link Rebalances} learns of a lost node. */
export function watchNodes(peer: Peer): void {
  for (const { node } of otherNodes(peer)) peer.session.connection.context.watch(metadataCacheAddress(node, 0));
}

/** Tells a connection's consumers to rebalance. */
export class Rebalances {
  readonly #peer: Peer;
  /** How many more times each group is told to rebalance. */
  readonly #repeats = new Map<Roster, number>();

  constructor(peer: Peer) {
    this.#peer = peer;
  }

  membersChanged(roster: Roster): void {
    this.#request(roster, this.#peer.session.connection.requestContext.metadata.clustered ? REPEATS_AFTER_CHANGE : 1);
  }

  observe(message: Message): void {
    if (message.type !== 'down') return;
    const { memberships, connection } = this.#peer.session;
    const { node, name } = (message as Down).address;
    if (node === connection.context.node || !name.startsWith('metadata-cache/')) return;
    // The registry may know the client by its connection to the lost node.
    memberships.scheduleRejoin();
    for (const roster of memberships.rosters)
      if (roster.startsWith('consumer:')) this.#request(roster, REPEATS_AFTER_LOSS);
  }

  #request(roster: Roster, times: number): void {
    const left = this.#repeats.get(roster);
    this.#repeats.set(roster, Math.max(left ?? 0, times));
    if (left === undefined) run(this.#repeat(roster));
  }

  *#repeat(roster: Roster): Task {
    const { session } = this.#peer;
    const fields = { consumerGroup: wireName(roster.replace('consumer:', '')) };
    for (let left = this.#repeats.get(roster) ?? 0; left > 0; left = this.#repeats.get(roster) ?? 0) {
      this.#repeats.set(roster, left - 1);
      this.#peer.push(oneWayFrame({ code: TO_CLIENT.consumersChanged, fields }));
      if (left > 1) yield* session.sleep(REPEAT_MS);
    }
    this.#repeats.delete(roster);
  }
}
