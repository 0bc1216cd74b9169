/** The public exports of the `callboard` and `callboard-client` packages. */
/// <reference types="node" preserve="true" />

export type { AclRule, Ban, TopicMode } from '../model/access/access.ts';
export type { DelegationReport } from '../model/access/delegations.ts';
export type { ActorChanged } from '../model/components/actor-requests.ts';
export type {
  ConnectorSample,
  ConnectorStatus,
  ConnectorTest,
  SampleResult,
  SetAsideResult,
  SetAsideSelection,
} from '../model/components/connectors.ts';
export type { ActorAlarm, ActorFailure, ActorSnapshot } from '../model/components/keyed-actors.ts';
export type { GroupSummary, Lag } from '../model/groups/group.ts';
export type { GroupLimits } from '../model/groups/group-limits.ts';
export type { ReplicaReport } from '../model/metadata/replicas.ts';
export type { MoveThrottle } from '../model/metadata/throttles.ts';
export type {
  MirroredTopic,
  MirrorProblem,
  MirrorPromotion,
  MirrorStatus,
  MirrorSummary,
  MirrorVerification,
} from '../model/mirror/reports.ts';
export type { MirrorSpec } from '../model/mirror/spec.ts';
export type { Dependent, Dependents } from '../model/operations/dependents.ts';
export type { ConsumerKind, Effect, Impact } from '../model/operations/impact.ts';
export type { Backoff, MessageState, QueueSettings, QueueTotals } from '../model/queues/queue.ts';
export type { Topic, TopicSettings } from '../model/topics/topic.ts';
export type { AuditEntry, AuditSearch, MissingNode, TopicAccess, UserDescription } from '../requests/calls/access.ts';
export type {
  ActorStatus,
  ClusterStatus,
  MoveStatus,
  NodeStatus,
  NodeTree,
  PartitionGroupStatus,
} from '../requests/calls/cluster.ts';
export type { Acks } from '../requests/calls/produce.ts';
export type { Undoable } from '../requests/calls/undo.ts';
export { Access, type DelegationSelection, type Delegations, type RuleOptions, type UserOptions } from './access.ts';
export {
  type ActorAskOptions,
  type ActorSendOptions,
  type ActorSent,
  Actors,
  type ActorUpdate,
} from './actors/actors.ts';
export type { ActorCalls, ActorTypes } from './actors/calls.ts';
export type { ActorFilters, ActorListOptions, ActorPage, ListedActor } from './actors/list.ts';
export type { ActorMigration } from './actors/migration.ts';
export {
  type AddPluginOptions,
  Admin,
  type GroupDescription,
  type GroupMember,
  type GroupPartition,
  type PartitionOffset,
  type ResetPartition,
  type TopicAlteration,
  type TopicChange,
} from './admin.ts';
export { type BusinessConsumerOptions, BusinessId, type BusinessIdOptions } from './business/business-id.ts';
export type { BusinessLocation } from './business/directory.ts';
export { Client, connect } from './client.ts';
export type { ClientStatus, ConnectOptions } from './connect-options.ts';
export { Broadcast, type BroadcastOptions } from './consumer/broadcast.ts';
export { type CommitOffset, Consumer, type ConsumerOptions } from './consumer/consumer.ts';
export { type PollOptions, Reader, type ReaderOptions, type ReadOptions } from './consumer/reader.ts';
export type { BatchHandler, HandledMessage, Handler, RunOptions } from './consumer/workers.ts';
export { CallboardError, type ClientCode } from './errors.ts';
export type { MessageFilter } from './fetch/filter.ts';
export type { FindOptions } from './fetch/find.ts';
export type { BatchOptions, WorkerCloseOptions } from './handlers.ts';
export type { Interceptor, SendOutcome } from './interceptors.ts';
export { type JobScheduleOptions, Jobs, type WorkOptions } from './jobs/jobs.ts';
export type {
  Job,
  JobData,
  JobEvent,
  JobEventName,
  JobEvents,
  JobHandlers,
  JobInfo,
  JobName,
  JobOptions,
  JobResult,
  JobResultOptions,
  JobState,
  JobsOptions,
  JobTypes,
  KeepJobs,
  NewJob,
  RunningJob,
  UntypedJobs,
  WorkerListeners,
} from './jobs/types.ts';
export { UnrecoverableError } from './jobs/unrecoverable.ts';
export type { Deduplication, Message, OutgoingMessage, Payload, Sent, TopicPartition } from './message.ts';
export type { MirrorAdmin, MirrorCallOptions } from './mirrors.ts';
export { parseServer } from './network/address.ts';
export type { VersionOption } from './network/call.ts';
export type { DestructiveOptions } from './operation.ts';
export type { Duration } from './options.ts';
export {
  type Outbox,
  type OutboxConnection,
  type OutboxJobs,
  type OutboxMessage,
  type OutboxOptions,
  outbox,
} from './outbox.ts';
export type { Clock, Random, ServerAddress, Socket, SocketHandlers, TlsOptions, Transport } from './ports.ts';
export type { Position, TimedPosition } from './position.ts';
export { murmur2, type Partitioner, partitionOfKey } from './producer/partitioner.ts';
export { Producer, type ProducerOptions, type SendOptions } from './producer/producer.ts';
export type { Selector } from './producer/selector.ts';
export type { Transaction } from './producer/transaction.ts';
export { TransactionalProducer, type TransactionalProducerOptions } from './producer/transactional-producer.ts';
export type {
  DeadLetter,
  DeadLetterCause,
  DeadLetterCauses,
  DeadLetterSelection,
  DeadLetters,
  RedriveOptions,
} from './queue/dead-letters.ts';
export type { AttemptError, JobDetails, QueueEntry } from './queue/entries.ts';
export type { RetryPolicy } from './queue/group-retry.ts';
export type {
  CheckedMessage,
  HalfMessage,
  HalfMessageProducer,
  HalfMessageProducerOptions,
  PrepareOptions,
  Verdict,
} from './queue/half-message-producer.ts';
export type { MatchCount } from './queue/match-count.ts';
export type { ListOrder } from './queue/outcomes.ts';
export type {
  DeclareQueueOptions,
  QueueAdmin,
  QueueCounts,
  QueueDescription,
  QueueReset,
} from './queue/queue-admin.ts';
export {
  type QueueBatchHandler,
  QueueConsumer,
  type QueueHandler,
  type QueueOptions,
  type QueueRunOptions,
  type ReceiveOptions,
} from './queue/queue-consumer.ts';
export { QueueMessage, type RetryOptions } from './queue/queue-message.ts';
export type {
  CleanOptions,
  CleanState,
  ListMessagesOptions,
  MessageCounts,
  QueueMessages,
  RetryFailedOptions,
} from './queue/queue-messages.ts';
export type { RepeatAdmin, Repeating, RepeatingMessage, RepeatOptions } from './queue/repeats.ts';
export type { RequestOptions, Responder, RespondOptions } from './queue/request-reply.ts';
export type { DueTime, Scheduled } from './queue/schedule-sender.ts';
export type {
  ListScheduledOptions,
  ScheduledAdmin,
  ScheduledMessage,
  ScheduledPartition,
} from './queue/scheduled-admin.ts';
export type { ReceivedMessage } from './received-message.ts';
export type { Logger } from './reporter.ts';
export { type Serializer, serializers, type Typed, type TypedTopic, typedTopic } from './serializers.ts';
export type { QueueSettingsChange, WithUnits } from './settings.ts';
export { Table, type TableOptions, type TableWatcher } from './table/table.ts';
export { type OpenTelemetryApi, tracing } from './tracing.ts';
export { UndoAdmin, type UndoResult } from './undo.ts';
