/** Enforces the rights of a call's record on one request, filters its reply and writes its audit entry. */
import { type Action, CLUSTER, type Principal } from '../../src/model/access/access.ts';
import { type Fault, fault, TOPIC_GONE } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { isOffsetsTopic, OFFSETS_TOPIC } from '../../src/model/topics/offsets-topic.ts';
import type { Rules } from '../../src/requests/call.ts';
import type { Need } from '../../src/requests/needs.ts';
import {
  type ControlRequest,
  isAudited,
  type Reply,
  type Request,
  type RequestOf,
  rulesOf,
} from '../../src/requests/request.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import { type Done, NO_HOLDS, refuse } from './request-context.ts';
import type { ConnectionSecurity } from './security.ts';

type Run = (request: ControlRequest, done: Done) => void;
type Check = (need: Need) => Fault | null;

/** Returns the reason if the principal lacks the right. */
export function checkRight(
  security: ConnectionSecurity,
  principal: Principal,
  { action, type, name: given }: Need,
): Fault | null {
  const name =
    typeof given === 'string' ? given : (given === OFFSETS_TOPIC.id ? OFFSETS_TOPIC : security.topic(given))?.name;
  if (name === undefined) return TOPIC_GONE;
  const denied = security.authorize(principal, action, { type, name });
  if (denied === null) return null;
  // Ids are easy to guess, so the message must not reveal the name behind one.
  if (name !== given && security.authorize(principal, 'describe', { type, name }) !== null)
    return fault(denied.code, `user ${principal.user} has no ${action} right on the topic with id ${given}`);
  // Kafka accepts an alternative for each of these two rights.
  if (action === 'create' && type === 'topic' && security.authorize(principal, action, CLUSTER) === null) return null;
  return action === 'idempotentWrite' && security.policy?.allowsAny(principal, 'write', 'topic') ? null : denied;
}

/** Checks rights again for a request that has waited. */
export function denyAfterWait(
  security: ConnectionSecurity,
  principal: Principal,
  needs: readonly Need[],
): Fault | null {
  if (!security.enabled && !security.policy?.restricts) return null;
  const revoked = security.revoked(principal);
  // Retriable, because a client whose login expired during a long poll can log in again.
  if (revoked !== null) return fault('UNAVAILABLE', revoked.message);
  let denied: Fault | null = null;
  for (const need of needs) denied ??= checkRight(security, principal, need);
  return denied;
}

/** The check that a fetch session makes at every read. */
export const denyRead = (security: ConnectionSecurity, principal: Principal, topic: TopicId): Fault | null =>
  denyAfterWait(security, principal, [{ action: 'read', type: 'topic', name: topic }]);

/** Passes the permitted part of the request to `run`, synchronously, or completes the request without calling it. */
export function guardRequest(
  security: ConnectionSecurity,
  principal: Principal,
  request: ControlRequest,
  done: Done,
  run: Run,
): void {
  const rights = rulesOf(request);
  const logged = security.audits && isAudited(request) ? auditing(security, principal, request, done) : done;
  const respond = rights.rechecked ? rechecking(security, principal, rights.needs(request), logged) : logged;
  if (!security.enabled && !security.policy?.restricts) {
    run(request, respond);
    return;
  }
  const deny: Check = (need) => checkRight(security, principal, need);
  let denied = security.revoked(principal);
  for (const need of rights.needs(request)) denied ??= deny(need);
  const filtered = filtering(rights, deny, respond);
  if (denied !== null) refuse(respond, denied);
  else if (request.call === 'resolve') guardResolve(security, deny, request, respond, run);
  else if (rights.each === undefined) run(request, filtered);
  else guardPartitions(rights.each, deny, request, filtered, run);
}

function auditing(security: ConnectionSecurity, principal: Principal, request: ControlRequest, done: Done): Done {
  return (reply, holds) => {
    security.auditCall(principal, request, reply);
    done(reply, holds);
  };
}

function rechecking(security: ConnectionSecurity, principal: Principal, needs: readonly Need[], done: Done): Done {
  return (reply, holds) => {
    const denied = reply?.call === 'refused' ? null : denyAfterWait(security, principal, needs);
    done(denied === null ? reply : { call: 'refused', fault: denied }, holds);
  };
}

function filtering({ visible }: Rules<Request, Reply>, deny: Check, done: Done): Done {
  if (visible === undefined) return done;
  return (reply, holds) => {
    if (reply === null || reply.call === 'refused') done(reply, holds);
    else
      done(
        visible(reply, (type, name, action = 'describe') => deny({ action, type, name }) === null),
        holds,
      );
  };
}

/** Puts the results of the permitted items into the gaps between the denied ones. */
function interleave<D, T>(denials: readonly (D | null)[], results: readonly T[]): (D | T)[] {
  let next = 0;
  return denials.map((denial) => denial ?? (results[next++] as T));
}

const partitionsOf = (request: ControlRequest, list: string): readonly TopicIdPartition[] =>
  Reflect.get(request, list) ?? [];

function guardPartitions(
  [list, action]: readonly [string, Action],
  deny: Check,
  request: ControlRequest,
  done: Done,
  run: Run,
): void {
  const partitions = partitionsOf(request, list);
  const denials = partitions.map(({ topic, partition }) => {
    const denied = deny({ action, type: 'topic', name: topic });
    return denied && { topic, partition, fault: denied };
  });
  if (denials.every((denial) => denial === null)) run(request, done);
  else if (!denials.includes(null)) done({ call: request.call, parts: denials } as Reply, NO_HOLDS);
  else
    run({ ...request, [list]: partitions.filter((_, index) => denials[index] === null) }, (reply, holds) => {
      if (reply === null || !('parts' in reply)) done(reply, holds);
      else done({ ...reply, parts: interleave(denials, reply.parts as unknown[]) } as Reply, holds);
    });
}

/**
 * The config calls look topics up too, so their right suffices. A client with neither right gets
 * the same fault whether or not the named topic exists.
 */
function guardResolve(
  security: ConnectionSecurity,
  deny: Check,
  request: RequestOf<'resolve'>,
  done: Done,
  run: Run,
): void {
  const { names, ids = [] } = request;
  const creates = (name: string | TopicId): boolean =>
    request.create && security.autoCreatesTopics && !isOffsetsTopic(name) && security.topic(name) === undefined;
  const denials = [...names, ...ids].map((name) => {
    const denied =
      (deny({ action: 'describeConfigs', type: 'topic', name }) && deny({ action: 'describe', type: 'topic', name })) ??
      (creates(name) ? deny({ action: 'create', type: 'topic', name }) : null);
    return denied && { name: String(name), fault: denied };
  });
  const allowed = names.filter((_, index) => denials[index] === null);
  const allowedIds = ids.filter((_, index) => denials[names.length + index] === null);
  run({ ...request, names: allowed, ids: allowedIds, create: allowed.some(creates) }, (reply, holds) =>
    done(reply?.call === 'resolve' ? { ...reply, topics: interleave(denials, reply.topics) } : reply, holds),
  );
}
