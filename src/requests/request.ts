/**
 * The internal request API, as it follows from the records in calls/. Every protocol translates its frames to and from these
 * values, and actors/connection/connection.ts executes them. Protocols resolve topic names to ids first, except to produce.
 * The property names are also the native protocol's wire keys.
 */
import type { Fault } from '../model/faults.ts';
import type { CallEffect, Destructive, RepliesOf, RequestsOf, Retry, Rules, Varying } from './call.ts';
import { accessCalls } from './calls/access.ts';
import { amqpCalls } from './calls/amqp.ts';
import { backupCalls } from './calls/backups.ts';
import { clusterCalls } from './calls/cluster.ts';
import { connectorCalls } from './calls/connectors.ts';
import { dependentsCalls } from './calls/dependents.ts';
import { fetchCalls } from './calls/fetch.ts';
import { groupCalls } from './calls/groups.ts';
import { mirrorCalls } from './calls/mirrors.ts';
import { mqttCalls } from './calls/mqtt.ts';
import { namedQueueCalls } from './calls/named-queues.ts';
import { nodeCalls } from './calls/node.ts';
import { pluginCalls } from './calls/plugins.ts';
import { produceCalls } from './calls/produce.ts';
import { queueCalls } from './calls/queues.ts';
import { replyCalls } from './calls/replies.ts';
import { schedulingCalls } from './calls/scheduling.ts';
import { settingsCalls } from './calls/settings.ts';
import { topicCalls } from './calls/topics.ts';
import { transactionCalls } from './calls/transactions.ts';
import { undoCalls } from './calls/undo.ts';

export const CALLS = {
  ...accessCalls,
  ...amqpCalls,
  ...backupCalls,
  ...clusterCalls,
  ...connectorCalls,
  ...dependentsCalls,
  ...fetchCalls,
  ...groupCalls,
  ...mirrorCalls,
  ...mqttCalls,
  ...namedQueueCalls,
  ...nodeCalls,
  ...pluginCalls,
  ...produceCalls,
  ...queueCalls,
  ...replyCalls,
  ...schedulingCalls,
  ...settingsCalls,
  ...topicCalls,
  ...transactionCalls,
  ...undoCalls,
};

type Calls = typeof CALLS;
export type CallName = keyof Calls;
/** The calls that the native protocol exposes. */
export type NativeCallName = {
  [Name in CallName]: Calls[Name] extends { readonly kind: number } ? Name : never;
}[CallName];

export type DestructiveCallName = { [Name in CallName]: Calls[Name] extends Destructive ? Name : never }[CallName];

/** The reply to a request that failed as a whole. */
export interface RefusedReply {
  readonly call: 'refused';
  readonly fault: Fault;
}

export type Request = RequestsOf<Calls>;
export type Reply = RepliesOf<Calls> | RefusedReply;
/** Every request but produce, which goes to the shard's produce stage. */
export type ControlRequest = Exclude<Request, { readonly call: 'produce' }>;

export type RequestOf<C extends CallName> = Extract<Request, { readonly call: C }>;
/** The successful reply of a call. */
export type ReplyOf<C extends CallName> = Extract<Reply, { readonly call: C }>;

/** A call's rules, for use with a request or reply of that call. */
export const rulesOf = ({ call }: { readonly call: CallName }): Rules<Request, Reply> => CALLS[call] as never;

const forRequest = <T>(rule: Varying<Request, T>, request: Request): T =>
  typeof rule === 'function' ? (rule as (request: Request) => T)(request) : rule;

export const effectOf = (request: Request): CallEffect => forRequest(rulesOf(request).effect, request);

export const retryOf = (request: Request): Retry =>
  forRequest(rulesOf(request).retry ?? (effectOf(request) === 'read' ? 'safe' : 'never'), request);

export const isDestructive = (request: Request): request is RequestOf<DestructiveCallName> =>
  'isDestructive' in CALLS[request.call];

export const isDryRun = (request: Request): boolean =>
  ('validateOnly' in request && request.validateOnly === true) || rulesOf(request).isDryRun?.(request) === true;

export const isAudited = (request: Request): boolean =>
  forRequest(rulesOf(request).audit ?? true, request) && effectOf(request) !== 'read' && !isDryRun(request);

/** Without the metadata, nothing would seem to be protected, owned by a component, mirrored or kept for undo. */
export const needsMetadata = (request: Request): boolean =>
  rulesOf(request).needsMetadata ?? effectOf(request) === 'destroy';

export const hasLargeResponse = (request: Request): boolean => forRequest(rulesOf(request).large ?? false, request);

export const writtenBytes = (request: Request): number => rulesOf(request).produces?.(request) ?? 0;

/**
 * Kafka, native and RocketMQ clients ask for their messages, so each of their reads is counted. MQTT and AMQP push messages,
 * so an app's connection counts all its output instead. While the app is over its fetch rate, that connection gives the
 * coordinators no credit for further deliveries.
 */
export const readBytes = (reply: Reply | null): number =>
  reply === null || reply.call === 'refused' ? 0 : (rulesOf(reply).fetches?.(reply) ?? 0);

/** Whether the reply may contain messages. */
export function readsMessages(request: Request): boolean {
  if (request.call === 'amqp') return request.action === 'get';
  if (request.call === 'fetch') return request.close !== true;
  return Boolean(rulesOf(request).fetches);
}
