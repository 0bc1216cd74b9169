/** The broker's fixed limits and their reasons. Values are in bytes unless the name says otherwise. */
export const KIB = 1024;
export const MIB = 1024 * KIB;
export const GIB = 1024 * MIB;

/** O_DIRECT alignment for file positions, lengths and memory addresses. */
export const BLOCK_BYTES = 4096;
/** A frame's length is checked against this before anything is allocated (default of limits.frameBytes). */
export const FRAME_BYTES_MAX = 16 * MIB;
/** Frame size limit until the client has sent hello. */
export const FRAME_BYTES_BEFORE_HELLO_MAX = 8 * KIB;
/**
 * Size of a request without its batches: 10,000 partitions at under 100 bytes each. Decoding takes several times as
 * much memory.
 */
export const FIELDS_BYTES_MAX = MIB;
/** Record bytes per fetch response. A single larger batch is still returned. */
export const FETCH_BYTES_MAX = 16 * MIB;
/**
 * Largest response that the client accepts. It must fit a fetch with one oversized batch, or a very long topic list.
 */
export const RESPONSE_BYTES_MAX = 128 * MIB;
/**
 * Smaller batches go through the shard's journal. For larger ones, a direct segment write is cheaper than writing
 * twice.
 */
export const JOURNALED_BATCH_BYTES_MAX = 64 * KIB;
/** Frames up to this size use the heap if the arena is full or if they arrive in fragments. */
export const SHORT_FRAME_BYTES_MAX = 4 * KIB;
/** Per-record errors reported per request (but at least one per batch), to keep responses small. */
export const RECORD_FAULTS_MAX = 1_000;
/** Kafka's default `max.message.bytes`: 1 MiB plus the offset and length fields. */
export const BATCH_BYTES_DEFAULT = MIB + 12;
/** Highest `max.message.bytes`, on a node with enough memory. Fits a 100 MiB value with its key and headers. */
export const BATCH_BYTES_MAX = 101 * MIB;
/** Allowance for the request header and fields that accompany a batch. */
export const FRAME_OVERHEAD_BYTES = 16 * KIB;
/** Decompressed size of a batch, against decompression bombs. */
export const DECOMPRESSED_BYTES_MAX = BATCH_BYTES_MAX;
/** Earliest record timestamp, in ms. Keeps the delta from a compaction delete horizon a safe integer. */
export const TIMESTAMP_MIN = -(2 ** 52);
/** Length of topic and group names, as in Kafka. */
export const NAME_CHARS_MAX = 249;
/** Length of client, member and instance ids. */
export const CLIENT_ID_CHARS_MAX = 255;
/** In-flight requests per connection. At the limit, the broker stops reading the socket. */
export const REQUESTS_IN_FLIGHT_MAX = 256;
/** Unsent response bytes per connection. At the limit, the broker waits for the client to read. */
export const UNSENT_BYTES_MAX = 32 * MIB;
/** Topics per cluster. Every shard caches the full list. */
export const TOPICS_MAX = 100_000;
/** Partitions across all topics. Each shard keeps the ids of its own in memory. */
export const PARTITIONS_MAX = 1_000_000;
/** In-flight request bytes per connection, so that one connection cannot take all memory. */
export const REQUEST_BYTES_IN_FLIGHT_MAX = 32 * MIB;
/** Time for a new connection to send its protocol's greeting, or to log in where that is required. */
export const HELLO_MS_MAX = 10_000;
/** The same, while the handshake waits for the broker, as when a fleet of devices connects at once. */
export const LOGIN_MS_MAX = 120_000;
/** Logins that may wait for a password's hash, for each shard of the node. */
export const LOGINS_WAITING_MAX = 20_000;
/** Time in which a partly received frame must advance, so that a stalled sender cannot hold memory indefinitely. */
export const FRAME_MS_MAX = 30_000;
/** Fewer bytes do not count as an advance. The slowest mobile links carry several times as much in that time. */
export const PROGRESS_BYTES_MIN = KIB;
/** Native frames are split into WebSocket messages of this size, because a receiver sees progress only in whole messages. */
export const WEBSOCKET_MESSAGE_BYTES = 8 * KIB;
/** Idle connection timeout; Kafka's default. */
export const IDLE_MS_MAX = 600_000;
/** Time in which a socket write must advance. It expires if the client stops reading. */
export const WRITE_MS_MAX = 60_000;
/**
 * Flow control limit of a whole QUIC connection, which is never reached: the window of its one stream bounds the memory.
 * quiche 0.18 resends a lost MAX_STREAM_DATA frame, but not a lost MAX_DATA frame, after which the sender waits for good.
 */
export const QUIC_CONNECTION_BYTES_MAX = Number.MAX_SAFE_INTEGER;
/** Bytes per socket write. Small writes distinguish a slow client from a stalled one. */
export const WRITE_BYTES_MAX = MIB;
/** Partitions of one topic: one command should not exhaust the node. */
export const PARTITIONS_PER_TOPIC_MAX = 10_000;
/** Partitions named in one request. */
export const PARTITIONS_PER_REQUEST_MAX = 10_000;
/** Names looked up in one request, each of up to {@link NAME_CHARS_MAX}. */
export const NAMES_PER_REQUEST_MAX = 1_000;
/** Fetch sessions of one connection. */
export const FETCH_SESSIONS_MAX = 16;
/** Longest wait that a client may ask for. */
export const WAIT_MS_MAX = 60_000;
/** Groups on each of the 16 coordinators. Limited because clients create groups just by naming them. */
export const GROUPS_PER_COORDINATOR_MAX = 10_000;
/** Groups with config overrides per coordinator, including empty groups. */
export const GROUP_SETTINGS_PER_COORDINATOR_MAX = 1_000;
export const GROUP_MEMBERS_MAX = 10_000;
/** Memory per coordinator for subscriptions, committed offsets and offset metadata. */
export const GROUP_BYTES_PER_COORDINATOR_MAX = 16 * MIB;
/** Memory per coordinator for the member metadata and assignments of classic groups. */
export const GROUP_BYTES_MAX = 16 * MIB;
/** Metadata or subscription size of one member; enough for thousands of partitions. */
export const MEMBER_BYTES_MAX = MIB;
/** Assignment protocols that one member may list in JoinGroup. */
export const MEMBER_PROTOCOLS_MAX = 32;
/** Length of a subscription pattern. */
export const PATTERN_CHARS_MAX = 1_000;
/** Distinct subscription patterns per group. Each is matched against every topic. */
export const PATTERNS_PER_GROUP_MAX = 64;
/** Subscribed topics per member. Each counts 64 bytes plus its name against {@link MEMBER_BYTES_MAX}. */
export const SUBSCRIPTIONS_MAX = MEMBER_BYTES_MAX / 64;
/** Metadata string kept with a committed offset. */
export const COMMIT_METADATA_CHARS_MAX = 4_096;
/** Batches remembered per producer for duplicate detection, as in Kafka. */
export const PRODUCER_BATCHES_KEPT = 5;
/** Producers tracked per partition. The least recently used is evicted first. */
export const PRODUCERS_PER_PARTITION_MAX = 10_000;
/** Transactional ids on each of the 16 coordinators. Limited because producers create them just by naming them. */
export const TRANSACTIONS_PER_COORDINATOR_MAX = 10_000;
export const TRANSACTIONAL_ID_CHARS_MAX = 1_000;
/** Partitions and groups per transaction. Each costs a message and a write when the transaction ends. */
export const TRANSACTION_PARTITIONS_MAX = 10_000;
export const TRANSACTION_GROUPS_MAX = 1_000;

/** How long clients and other nodes wait for the responses of a node that has handed over and is shutting down. */
export const STOPPING_MS_MAX = 10_000;

/** Native connections per shard beyond `limits.connections`. The admin server needs up to 144, and the rest is for the CLI. */
export const OPERATOR_CONNECTIONS_MAX = 160;
/** Such a connection is refused unless its hello arrives within this time. */
export const OPERATOR_HELLO_MS_MAX = 2_000;

/** From this duration of a durable write on, the disk limits a client that waits for each acknowledgement. */
export const SLOW_WRITE_MS = 2;

/** The flush interval of a state log's batch whose fsync will follow at once. It is too short for writing in bulk. */
export const BRIEF_FLUSH_MS = 20;

/**
 * The URL and headers of a request to the admin port or a WebSocket port. Login proxies add large cookies, and the
 * longest key of a lookup takes 36 KiB in a URL.
 */
export const HTTP_HEADER_BYTES_MAX = 38 * KIB;
