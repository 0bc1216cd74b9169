/**
 * Members, requests and effects of classic groups. Metadata and assignments are opaque bytes here; the protocol layer
 * supplies their decoded form where it can.
 */
import type { Fault } from '../../../model/faults.ts';
import type { Joined, NamedPartitions, Protocol, Synced } from '../../../model/groups/group.ts';
import type { ClassicProtocol, GroupRecord } from '../record.ts';

/** A member with an unknown subscription is assumed to read every topic. */
export const mayRead = (protocol: Protocol | undefined, topic: string): boolean =>
  protocol === undefined ||
  protocol.topics.includes(topic) ||
  (protocol.topics.length === 0 && protocol.owned === null);

export interface ClassicMember {
  readonly id: string;
  readonly instance: string | null;
  readonly client: string;
  readonly host: string;
  sessionMs: number;
  rebalanceMs: number;
  /** In order of preference. */
  protocols: readonly Protocol[];
  /** Empty until the leader has sent the current generation's assignment. */
  assignment: Uint8Array;
  /** The decoded assignment; null if it could not be decoded. */
  places: readonly NamedPartitions[] | null;
  /** Id of the pending JoinGroup request. */
  joining: number | null;
  /** Id of the pending SyncGroup request. */
  syncing: number | null;
  /** True until the member's first join completes; it may not know its member id yet. */
  fresh: boolean;
  /** Session deadline, in ms. */
  dueAt: number;
}

/** Context of a JoinGroup request, supplied by the coordinator. */
export interface Joiner {
  /** Correlates the response effect with the request. */
  readonly request: number;
  readonly client: string;
  readonly host: string;
  /** An unused member id, in case the member is new. */
  readonly freshId: string;
}

/** Identifies a member in a request. */
export interface MemberIdentity {
  readonly member: string;
  readonly instance?: string;
}
/** The leader's assignment for one member. */
export type MemberAssignment = Pick<ClassicMember, 'assignment' | 'places'>;

/** Output of a classic group. Effects must run in order, because responses depend on the preceding records. */
export type Effect =
  | { readonly type: 'record'; readonly record: GroupRecord }
  | { readonly type: 'joined'; readonly request: number; readonly joined: Joined }
  | { readonly type: 'synced'; readonly request: number; readonly synced: Synced }
  | { readonly type: 'refused'; readonly request: number; readonly fault: Fault };

/** Estimated memory per decoded topic name. */
const TOPIC_OVERHEAD_BYTES = 64;

export const NO_BYTES = new Uint8Array(0);
export const NO_ASSIGNMENT: MemberAssignment = { assignment: NO_BYTES, places: [] };

/** The protocol type of Kafka consumers. */
export const CONSUMER = 'consumer';

/** Estimated fixed memory per member, so that many small members also count against the limit. */
const MEMBER_OVERHEAD_BYTES = 512;
const STORED_MEMBER_BYTES = 700;
const PROTOCOL_BYTES = 400;
/** Estimated memory per pending member id. */
export const PENDING_MEMBER_BYTES = 256;

/** Estimated memory of a decoded partition list. */
const partitionsBytes = (places: readonly NamedPartitions[] | null): number =>
  (places ?? []).reduce((sum, { partitions }) => sum + TOPIC_OVERHEAD_BYTES + 8 * partitions.length, 0);

export const bytesOf = ({
  protocols,
  assignment,
  places,
}: Pick<ClassicMember, 'protocols'> & MemberAssignment): number =>
  protocols.reduce(
    (sum, { metadata, topics, owned }) =>
      sum + metadata.length + topics.length * TOPIC_OVERHEAD_BYTES + partitionsBytes(owned),
    assignment.length + partitionsBytes(places) + MEMBER_OVERHEAD_BYTES,
  );

const nameBytes = (names: readonly string[]): number => names.reduce((sum, { length }) => sum + 2 * length, 0);
const listBytes = (places: readonly NamedPartitions[] | null): number =>
  (places ?? []).reduce((sum, { topic }) => sum + 2 * (TOPIC_OVERHEAD_BYTES + topic.length), 0);

/** A member's memory beyond {@link bytesOf}, which only the shard's budget limits: its names, objects and stored copy. */
export const overheadOf = ({ id, instance, client, host, protocols, places }: ClassicMember): number =>
  protocols.reduce(
    (sum, { name, topics, owned }) => sum + PROTOCOL_BYTES + 2 * name.length + nameBytes(topics) + listBytes(owned),
    STORED_MEMBER_BYTES + nameBytes([id, instance ?? '', client, host]) + listBytes(places),
  );

/** Compares names, metadata and order. */
export function sameProtocols(a: readonly ClassicProtocol[], b: readonly ClassicProtocol[]): boolean {
  const isSame = ({ name, metadata }: ClassicProtocol, index: number): boolean =>
    name === b[index]?.name && Buffer.compare(metadata, b[index].metadata) === 0;
  return a.length === b.length && a.every(isSame);
}
