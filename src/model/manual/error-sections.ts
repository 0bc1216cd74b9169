/** The section of the manual that explains each error code of the node, the client and the admin API. */
import { citedIn, type ManualSection } from './manual.ts';

/** Codes that unrelated requests share, such as INVALID_REQUEST, have no section. */
export const CODES_BY_SECTION: Readonly<Record<ManualSection, readonly string[]>> = {
  // connections
  'docs/guides/troubleshooting.md#a-client-cannot-connect': ['DISCONNECTED'],
  'docs/guides/upgrading.md#feature-levels': ['UNKNOWN_CALL'],
  'docs/guides/upgrading.md#from-an-older-release': ['UNSUPPORTED_VERSION'],
  'docs/reference/native-protocol.md#frames': ['BAD_FRAME'],
  'docs/reference/native-protocol.md#handshake': ['HELLO_REQUIRED'],
  'docs/reference/native-protocol.md#fetch-2': ['TOO_MANY_REQUESTS'],
  // access
  'docs/reference/symptoms.md#a-login-or-a-request-is-denied': [
    'AUTHENTICATION_REQUIRED',
    'AUTHENTICATION_FAILED',
    'TOPIC_DENIED',
    'GROUP_DENIED',
  ],
  'docs/guides/security.md#rights': ['ACCESS_DENIED', 'TRANSACTION_DENIED'],
  'docs/guides/security.md#bans': ['BANNED'],
  'docs/guides/security.md': ['UNKNOWN_USER', 'USER_EXISTS'],
  'docs/reference/admin.md#access': ['HOST_DENIED', 'ORIGIN_DENIED'],
  'docs/guides/apps.md': ['APP_EXISTS', 'APP_CONFLICT'],
  // topics and records
  'docs/reference/symptoms.md#a-topic-queue-or-group-does-not-exist': [
    'UNKNOWN_TOPIC',
    'UNKNOWN_QUEUE',
    'UNKNOWN_GROUP',
  ],
  'docs/start/getting-started.md#write-and-read-a-topic': ['TOPIC_EXISTS'],
  'docs/reference/limits.md#topics-and-the-cluster': ['INVALID_NAME'],
  'docs/reference/kafka-compatibility.md#topics-and-metadata': ['TOPIC_INTERNAL'],
  'docs/reference/client.md#choosing-a-partition': ['UNKNOWN_PARTITION'],
  'docs/reference/symptoms.md#publishes-are-refused': [
    'INVALID_RECORD',
    'REJECTED_RECORD',
    'QUEUE_FULL',
    'OVERLOADED',
    'STORAGE_FAILED',
  ],
  'docs/reference/limits.md#messages': ['BATCH_TOO_LARGE', 'FRAME_TOO_LARGE'],
  'docs/reference/native-protocol.md#produce-1': ['CORRUPT_BATCH', 'UNSUPPORTED_BATCH'],
  'docs/reference/topic-settings.md#records': ['INVALID_TIMESTAMP'],
  'docs/reference/topic-settings.md#retention': ['OFFSET_OUT_OF_RANGE'],
  'docs/start/guarantees.md#when-a-send-fails': ['NOT_ENOUGH_REPLICAS_AFTER_APPEND'],
  // transactions
  'docs/guides/exactly-once.md#transactions': ['UNKNOWN_TRANSACTION', 'INVALID_TRANSACTION_STATE'],
  'docs/guides/exactly-once.md#when-a-transaction-fails': [
    'PRODUCER_FENCED',
    'PRODUCER_UNMAPPED',
    'TRANSACTION_ABORTABLE',
    'COORDINATOR_FENCED',
    'OUTCOME_UNKNOWN',
  ],
  'docs/guides/exactly-once.md#transactional-messages': ['ALREADY_DECIDED'],
  'docs/reference/symptoms.md#a-transaction-holds-consumers-up': ['UNSTABLE_OFFSET'],
  // groups
  'docs/guides/troubleshooting.md#reading-messages-again': ['GROUP_NOT_EMPTY', 'TOPIC_SUBSCRIBED'],
  'docs/reference/symptoms.md#a-group-keeps-rebalancing': [
    'UNKNOWN_MEMBER',
    'FENCED_MEMBER',
    'MEMBER_EXISTS',
    'FENCED_INSTANCE',
    'REBALANCE_IN_PROGRESS',
    'ILLEGAL_GENERATION',
  ],
  'docs/reference/native-protocol.md#groups': ['STALE_MEMBER_EPOCH', 'UNKNOWN_ASSIGNOR'],
  'docs/reference/kafka-compatibility.md#consumer-groups': [
    'INCONSISTENT_PROTOCOL',
    'MEMBER_ID_REQUIRED',
    'INVALID_SESSION',
  ],
  'docs/reference/limits.md#consumer-groups-and-transactions': [
    'INVALID_PATTERN',
    'METADATA_TOO_LARGE',
    'OFFSETS_FULL',
    'GROUP_FULL',
    'CONCURRENT_TRANSACTIONS',
    'INVALID_TRANSACTION_TIMEOUT',
  ],
  // queues, jobs and requests
  'docs/reference/queues.md#leases': ['STALE_LEASE'],
  'docs/guides/delayed-messages.md#delayed-messages': ['UNKNOWN_SCHEDULED'],
  'docs/reference/limits.md#delayed-repeating-and-transactional-messages': ['DELAY_TOO_LONG', 'SCHEDULER_FULL'],
  'docs/guides/jobs.md#states': ['JOB_FAILED', 'JOB_CANCELLED'],
  'docs/guides/jobs.md#what-is-kept': ['UNKNOWN_JOB'],
  'docs/guides/request-reply.md': ['RESPONDER_FAILED'],
  'docs/guides/request-reply.md#when-a-responder-is-missing': ['NO_RESPONDERS'],
  'docs/reference/actor-operations.md#http': ['REQUEST_REFUSED'],
  // administration
  'docs/guides/plugins.md#loading-plugins': ['UNKNOWN_PLUGIN', 'INVALID_PLUGIN'],
  'docs/reference/connectors.md#definition': ['UNKNOWN_CONNECTOR', 'INVALID_CONNECTOR'],
  'docs/reference/mirrors.md#commands': ['UNKNOWN_MIRROR'],
  'docs/reference/undo.md#how-long-an-action-can-be-undone': ['UNKNOWN_UNDO'],
  'docs/reference/undo.md#an-action-that-cannot-be-kept': ['UNDO_UNAVAILABLE'],
  'docs/guides/export-apply.md#the-file': ['INVALID_CONFIGURATION'],
  // nodes
  'docs/guides/cluster.md#how-a-cluster-works': [
    'NOT_LEADER',
    'FENCED_LEADER_EPOCH',
    'UNKNOWN_LEADER_EPOCH',
    'OFFSET_NOT_AVAILABLE',
    'INVALID_REPLICATION_FACTOR',
  ],
  'docs/guides/cluster.md#moving-partitions': ['INVALID_ASSIGNMENT'],
  'docs/guides/troubleshooting.md#the-cluster-has-no-quorum': ['NO_QUORUM', 'NOT_ENOUGH_REPLICAS'],
  'docs/guides/troubleshooting.md#the-disk-is-full': ['DISK_FULL'],
  'docs/reference/symptoms.md#files-are-damaged': ['DATA_DAMAGED'],
  'docs/guides/operations.md#stopping-a-node': ['SHUTTING_DOWN'],
  'docs/reference/symptoms.md#a-request-times-out': ['TIMED_OUT', 'UNAVAILABLE'],
  'docs/guides/troubleshooting.md': ['INTERNAL'],
  'docs/reference/native-protocol.md#faults': ['UNKNOWN_PRODUCER', 'OUT_OF_ORDER_SEQUENCE', 'VERSION_CONFLICT'],
  // the client
  'docs/guides/client.md#connecting': ['CLOSED'],
  'docs/guides/client.md#errors': ['ABORTED', 'LOCAL_FAILURE'],
  'docs/reference/client.md#when-the-broker-is-replaced': ['CLUSTER_REPLACED'],
  'docs/guides/client-package.md#compression': ['UNSUPPORTED_HERE'],
  'docs/guides/tables.md#memory': ['TABLE_FULL'],
};

let sectionByCode: ReadonlyMap<string, ManualSection> | undefined;

/**
 * A section that the hint cites is more exact than that of the code. Without one, the result is undefined for the general
 * codes, and for those of a later release or another protocol.
 */
export function sectionOfError(code: string, hint = ''): ManualSection | undefined {
  sectionByCode ??= new Map(
    Object.entries(CODES_BY_SECTION).flatMap(([section, codes]) => codes.map((one) => [one, section as ManualSection])),
  );
  return citedIn(hint)[0] ?? sectionByCode.get(code);
}
