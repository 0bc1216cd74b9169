/** Derives the audit entry of a call from its record. */
import { type AuditEvent, CLUSTER } from '../model/access/access.ts';
import type { Fault } from '../model/faults.ts';
import type { TopicId } from '../model/ids.ts';
import type { Impact } from '../model/operations/impact.ts';
import type { AuditContext, Subject } from './call.ts';
import { type Reply, type Request, rulesOf } from './request.ts';
import type { TopicIdPartition } from './topic-id-partition.ts';

type TopicName = AuditContext<Reply>['topicName'];

/** The resource of the request's first need, or else the topics of its partitions. */
function defaultSubject(request: Request, topicName: TopicName): Subject {
  const { needs, each } = rulesOf(request);
  const [first] = needs(request);
  if (first !== undefined) return [first.type, typeof first.name === 'string' ? first.name : topicName(first.name)];
  const partitions: readonly TopicIdPartition[] = (each && Reflect.get(request, each[0])) ?? [];
  return ['topic', partitions.map(({ topic }) => topicName(topic))];
}

/** Several resources read `user:ann, user:bob`, so that a search for either finds the entry. */
function resourceOf([type, names]: Subject): AuditEvent['resource'] {
  const name = [...new Set([names].flat())].join(`, ${type}:`);
  return name === '' ? CLUSTER : { type, name };
}

function withTopicNames(value: unknown, topicName: TopicName, key = ''): unknown {
  if (typeof value === 'number' && /^topics?$/.test(key)) return topicName(value as TopicId);
  if (Array.isArray(value)) return value.map((item) => withTopicNames(item, topicName, key));
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, withTopicNames(item, topicName, name)]));
}

function summaryOf({ undo, deleted, effects }: Impact): object {
  return { ...(undo && { undo: undo.id }), deleted, dropped: effects.reduce((sum, { dropped }) => sum + dropped, 0) };
}

export function auditEventOf(
  request: Request,
  reply: Reply | null,
  context: Omit<AuditContext<Reply>, 'reply'>,
): AuditEvent {
  const { topicName } = context;
  // The reply tells whether anything is kept under the request's undo id.
  const { call: operation, ...fields } = { ...request, principal: undefined, undo: undefined, seen: undefined };
  const succeeded = reply === null || reply.call === 'refused' ? undefined : reply;
  const own = rulesOf(request).audited?.(request, { ...context, reply: succeeded });
  const parts = (reply !== null && 'parts' in reply ? reply.parts : [reply]) as ({ fault?: Fault } | null)[];
  const error = parts.every((part) => part?.fault) ? parts[0]?.fault?.code : undefined;
  const impact = error === undefined && (succeeded as { impact?: Impact } | undefined)?.impact;
  const outcome = { ...(impact && summaryOf(impact)), ...own?.outcome };
  return {
    operation,
    action: own?.action ?? ('action' in request ? request.action : undefined),
    resource: resourceOf(own?.subject ?? defaultSubject(request, topicName)),
    // The outcome comes first, because long details are cut off. It also overrides a field of the same name.
    details: withTopicNames({ ...outcome, ...fields, ...own?.redacted, ...outcome }, topicName),
    error,
  };
}
