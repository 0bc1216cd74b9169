/**
 * The errors that a client can receive. Faults are returned as values, and each protocol maps them to its wire codes in
 * one table.
 */
interface FaultKind {
  /** The same request may succeed later without a change by the caller. */
  readonly retryable: boolean;
  /** One sentence of advice for the user. */
  readonly hint: string;
}

export const FAULT_KINDS = {
  // the request
  BAD_FRAME: { retryable: false, hint: 'Send frames that follow the protocol specification.' },
  FRAME_TOO_LARGE: { retryable: false, hint: 'Send smaller batches, or raise limits.frameBytes on the node.' },
  UNSUPPORTED_VERSION: { retryable: false, hint: 'Use a version that the node lists in its hello.' },
  UNKNOWN_CALL: { retryable: false, hint: 'If a node runs an earlier release, upgrade all nodes first.' },
  INVALID_REQUEST: { retryable: false, hint: 'Correct the named field.' },
  HELLO_REQUIRED: { retryable: false, hint: 'Send hello as the first request on every connection.' },
  TOO_MANY_REQUESTS: { retryable: true, hint: 'Wait for responses before sending more requests on this connection.' },
  // access
  AUTHENTICATION_REQUIRED: { retryable: false, hint: 'Log in with a password, a token or a client certificate.' },
  AUTHENTICATION_FAILED: { retryable: false, hint: 'Check the credentials and the mechanism.' },
  BANNED: { retryable: false, hint: 'Ask an administrator to lift the ban.' },
  TOPIC_DENIED: { retryable: false, hint: 'Ask an administrator for access to the topic; see "callboard acl".' },
  GROUP_DENIED: { retryable: false, hint: 'Ask an administrator for the right: "callboard acl allow --type group".' },
  TRANSACTION_DENIED: {
    retryable: false,
    hint: 'Ask an administrator for the right: "callboard acl allow --type transaction".',
  },
  ACCESS_DENIED: { retryable: false, hint: 'Ask an administrator for the right; see "callboard acl".' },
  UNKNOWN_USER: { retryable: false, hint: 'List the users to check the name.' },
  USER_EXISTS: { retryable: false, hint: 'Choose another name, or alter the existing user.' },
  // names
  INVALID_NAME: {
    retryable: false,
    hint: 'Use 1 to 249 characters out of letters, digits, dot, underscore and hyphen; not "." or "..".',
  },
  UNKNOWN_TOPIC: {
    retryable: false,
    hint: 'Check the name, or create the topic. With topics.autoCreate, the first message creates it.',
  },
  UNKNOWN_PARTITION: { retryable: false, hint: 'Look up the topic again; it has fewer partitions.' },
  TOPIC_EXISTS: { retryable: false, hint: 'Choose another name, or use the existing topic.' },
  TOPIC_INTERNAL: { retryable: false, hint: 'Only the broker can write to internal topics.' },
  INVALID_SETTING: { retryable: false, hint: 'Give the named setting a value that is allowed.' },
  UNKNOWN_GROUP: { retryable: false, hint: 'List the groups to check the name.' },
  GROUP_NOT_EMPTY: { retryable: true, hint: 'Stop the members of the group first.' },
  // records
  CORRUPT_BATCH: { retryable: false, hint: 'The batch does not match its checksum or counts; encode it again.' },
  UNSUPPORTED_BATCH: { retryable: false, hint: 'Send record batches of version 2 without control flag.' },
  INVALID_RECORD: { retryable: false, hint: 'Give every record of a compacted topic a key.' },
  INVALID_TIMESTAMP: {
    retryable: false,
    hint: "Use timestamps in milliseconds, check the producer's clock, or widen the topic's timestampBeforeMsMax and timestampAfterMsMax.",
  },
  BATCH_TOO_LARGE: { retryable: false, hint: "Send smaller batches, or raise the topic's batchBytesMax." },
  OFFSET_OUT_OF_RANGE: { retryable: false, hint: 'Seek to the beginning or the end of the partition.' },
  DATA_DAMAGED: {
    retryable: false,
    hint: 'Stored bytes do not match their checksum and there is no other copy: seek beyond the range; run "callboard log verify".',
  },
  // plugins and schemas
  UNKNOWN_PLUGIN: { retryable: false, hint: 'List the plugins to check the name.' },
  INVALID_PLUGIN: {
    retryable: false,
    hint: 'Correct the plugin or the setting, and try again; the log of the node has the details.',
  },
  UNKNOWN_CONNECTOR: { retryable: false, hint: 'List the connectors to check the name.' },
  INVALID_CONNECTOR: { retryable: false, hint: "Correct the connector's definition or rule." },
  REJECTED_RECORD: {
    retryable: false,
    hint: 'A plugin or schema of the topic refused the record; correct it and send its batch again.',
  },
  // mirrors
  UNKNOWN_MIRROR: { retryable: false, hint: 'List the mirrors to check the name.' },
  // undo
  UNKNOWN_UNDO: { retryable: false, hint: 'Run "callboard undo list" to see what can be undone.' },
  UNDO_UNAVAILABLE: {
    retryable: false,
    hint: 'To go ahead without an undo, repeat it with --final, the option "final" of the client, or the header "callboard-final: true".',
  },
  // producers
  UNKNOWN_PRODUCER: { retryable: false, hint: 'Request a new producer id.' },
  PRODUCER_FENCED: { retryable: false, hint: 'A newer instance of this producer is running; stop this one.' },
  OUT_OF_ORDER_SEQUENCE: { retryable: false, hint: 'An earlier batch is missing; request a new producer id.' },
  // transactions
  UNKNOWN_TRANSACTION: { retryable: false, hint: 'List the transactions to check the id.' },
  PRODUCER_UNMAPPED: {
    retryable: false,
    hint: 'The transactional id maps to a different producer id; initialize the producer again.',
  },
  INVALID_TRANSACTION_STATE: {
    retryable: false,
    hint: 'Begin a transaction before producing, committing or aborting.',
  },
  TRANSACTION_ABORTABLE: { retryable: false, hint: 'Abort the transaction and begin another one.' },
  CONCURRENT_TRANSACTIONS: { retryable: true, hint: 'The previous transaction is still completing; retry shortly.' },
  INVALID_TRANSACTION_TIMEOUT: {
    retryable: false,
    hint: "Choose a transaction timeout within the broker's limit.",
  },
  UNSTABLE_OFFSET: { retryable: true, hint: 'An open transaction has a pending offset commit; retry shortly.' },
  // groups
  UNKNOWN_MEMBER: { retryable: false, hint: 'Join the group again.' },
  FENCED_MEMBER: { retryable: false, hint: 'Release the assigned partitions and rejoin the group.' },
  STALE_MEMBER_EPOCH: { retryable: true, hint: 'Send a heartbeat to get the current epoch, then retry.' },
  MEMBER_EXISTS: { retryable: false, hint: 'Another member holds this instance id; stop it or choose another id.' },
  UNKNOWN_ASSIGNOR: { retryable: false, hint: 'Use range, roundrobin or sticky.' },
  REBALANCE_IN_PROGRESS: { retryable: true, hint: 'Join the group again.' },
  ILLEGAL_GENERATION: { retryable: false, hint: 'The group has rebalanced; rejoin it.' },
  INCONSISTENT_PROTOCOL: {
    retryable: false,
    hint: 'All members need the same protocol type and a common assignor; stop the others first, or use another group.',
  },
  MEMBER_ID_REQUIRED: { retryable: true, hint: 'Join again with the member id in this response.' },
  FENCED_INSTANCE: { retryable: false, hint: 'Another member has taken over this instance id; stop this one.' },
  INVALID_SESSION: { retryable: false, hint: "Choose a session timeout within the broker's limits." },
  INVALID_PATTERN: { retryable: false, hint: 'Use a shorter pattern, without look-around and back-references.' },
  TOPIC_SUBSCRIBED: { retryable: false, hint: 'Members of the group are subscribed to the topic; stop them first.' },
  METADATA_TOO_LARGE: { retryable: false, hint: 'Commit offsets with shorter metadata.' },
  OFFSETS_FULL: { retryable: false, hint: 'Delete groups that are not used, or commit offsets with shorter metadata.' },
  GROUP_FULL: { retryable: false, hint: 'The group has reached its member limit.' },
  // queues
  UNKNOWN_QUEUE: { retryable: false, hint: 'Check the name, or declare the queue.' },
  DELAY_TOO_LONG: { retryable: false, hint: 'Choose an earlier time, or raise scheduler.delayMsMax on the nodes.' },
  SCHEDULER_FULL: { retryable: false, hint: 'Cancel scheduled messages, or raise memory or scheduler.messagesMax.' },
  UNKNOWN_SCHEDULED: { retryable: false, hint: 'The message was already delivered, cancelled or rescheduled.' },
  STALE_LEASE: { retryable: false, hint: 'Settle each message once, before its lease ends, or extend the lease.' },
  QUEUE_FULL: { retryable: false, hint: 'Consume or purge messages, or raise the limit.' },
  // the node
  NOT_LEADER: { retryable: true, hint: 'Another node leads this partition; refresh the metadata and retry.' },
  NOT_ENOUGH_REPLICAS: { retryable: true, hint: 'Nothing was written; start the missing nodes and retry.' },
  NOT_ENOUGH_REPLICAS_AFTER_APPEND: {
    retryable: true,
    hint: 'The write may still commit when the missing nodes return; an idempotent producer can retry safely.',
  },
  FENCED_LEADER_EPOCH: {
    retryable: true,
    hint: 'The partition has a newer leader epoch; refresh the metadata and retry.',
  },
  UNKNOWN_LEADER_EPOCH: { retryable: true, hint: 'This node has not learned of that leader epoch yet; retry shortly.' },
  OFFSET_NOT_AVAILABLE: {
    retryable: true,
    hint: 'The leader has yet to confirm the end of the log with a quorum; retry shortly.',
  },
  COORDINATOR_FENCED: { retryable: false, hint: 'Another node has taken over as transaction coordinator.' },
  NO_QUORUM: { retryable: true, hint: 'Too few nodes are reachable; start the missing nodes and retry.' },
  INVALID_REPLICATION_FACTOR: { retryable: false, hint: 'Use no more replicas than the cluster has nodes.' },
  INVALID_ASSIGNMENT: {
    retryable: false,
    hint: 'Name different nodes of the cluster; "callboard cluster status" lists them.',
  },
  VERSION_CONFLICT: {
    retryable: false,
    hint: 'The entry was changed concurrently; read it again and repeat the change.',
  },
  UNAVAILABLE: {
    retryable: true,
    hint: 'A broker component is restarting; retry shortly.',
  },
  OVERLOADED: {
    retryable: true,
    hint: 'The broker is at a limit, such as its memory for in-flight data or its connections; retry shortly.',
  },
  TIMED_OUT: {
    retryable: true,
    hint: 'The request may still have taken effect; an idempotent producer can retry safely.',
  },
  SHUTTING_DOWN: { retryable: true, hint: 'The node is stopping; connect again when it is back.' },
  DISK_FULL: {
    retryable: true,
    hint: 'Free disk space or shorten retention. "callboard topic describe" names the consumers for which retention waits. Reads continue, and writes resume automatically.',
  },
  STORAGE_FAILED: {
    retryable: true,
    hint: "The disk reported an error; see the node's log. Nothing of this request was acknowledged.",
  },
  INTERNAL: { retryable: true, hint: 'This is a bug in the broker; its log has the details.' },
} as const satisfies Record<string, FaultKind>;

export type FaultCode = keyof typeof FAULT_KINDS;

export interface Fault {
  readonly code: FaultCode;
  /** Describes the error and names the offending field or resource. */
  readonly message: string;
  readonly retryable: boolean;
  readonly hint: string;
  /** Present if individual records of a batch were rejected. */
  readonly records?: RecordFaults;
  /** Set on REJECTED_RECORD if an interceptor has failed on these records, and rejected no other: a bitmap in Base64. */
  readonly failedRecords?: string;
  /** Set on CORRUPT_BATCH if the checksum was valid: the client built the batch wrongly, and resending cannot help. */
  readonly malformed?: true;
  // The fault's code is one that nodes and clients of all releases know.
  /** Set if the user has filled its share of a budget. */
  readonly overShare?: true;
  /** Set on QUEUE_FULL if the topic's app has reached its limit on stored bytes. */
  readonly overAppLimit?: true;
  /** Set on INVALID_REQUEST if the setting `protected` has refused the request. */
  readonly isProtected?: true;
  /** Set on NOT_LEADER if the node that leads the partition is known. */
  readonly leader?: number;
  /** Set if the request has had no effect, and can be sent to the successor of its coordinator. */
  readonly moved?: true;
  /** Set if a login has failed: the user name that the client gave, whether such a user exists or not. */
  readonly claimed?: string;
}

export interface RecordFaults {
  /** Total number of invalid records. */
  readonly count: number;
  /** Details of the first invalid records. */
  readonly named: readonly RecordFault[];
  /** The name of their topic, which a request may have given by id. */
  readonly topic?: string;
}
/** `at` is the record's index in its batch. For `unsound` (malformed) records, the fault's message has the reason. */
export type RecordFault = { readonly at: number } & (
  | { readonly why: 'unsound' | 'no key'; readonly message?: string }
  /** The timestamp and its allowed range, in ms since the Unix epoch. The bounds may be infinite. */
  | { readonly why: 'time'; readonly timestamp: number; readonly least: number; readonly most: number }
);

/** Validates a fault code received over the network. */
export function isFaultCode(code: unknown): code is FaultCode {
  return typeof code === 'string' && Object.hasOwn(FAULT_KINDS, code);
}

export function fault(code: FaultCode, message: string): Fault {
  const kind: FaultKind = FAULT_KINDS[code];
  return { code, message, retryable: kind.retryable, hint: kind.hint };
}

export const MOVED: Fault = { ...fault('UNAVAILABLE', 'the coordinator is moving to another node'), moved: true };

/** A value or a fault. */
export type Result<T> = { readonly ok: true; readonly value: T } | { readonly ok: false; readonly fault: Fault };

export const ok = <T>(value: T): Result<T> => ({ ok: true, value });
/** For a topic that a request has named by its id, which means nothing to a user. The client puts the name in. */
export const TOPIC_GONE = fault('UNKNOWN_TOPIC', 'the topic was deleted');

export const failed = (code: FaultCode, message: string): { readonly ok: false; readonly fault: Fault } => ({
  ok: false,
  fault: fault(code, message),
});
