/** Manages AMQP virtual hosts: keeps their metadata documents, and passes the other actions to their primary coordinators. */

import { nestsTooDeep } from '../../src/base/json.ts';
import { ANONYMOUS, CLUSTER } from '../../src/model/access/access.ts';
import { AMQP_DOCUMENTS, isVhostName, VHOST_RULE, type VhostListing } from '../../src/model/amqp/management.ts';
import { isTopicOf, vhostPrefix } from '../../src/model/amqp/mapping.ts';
import type { AmqpOptions } from '../../src/model/amqp/options.ts';
import { findVhost } from '../../src/model/amqp/vhosts.ts';
import { findApp } from '../../src/model/budgets/app.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import { coordinatorOfScope } from '../../src/model/queues/queue.ts';
import { managementAction, vhostRecord } from '../../src/requests/calls/amqp.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { type Shape, ValidationContext } from '../../src/requests/shapes/shape.ts';
import { AMQP_EXTENSION } from '../amqp/contract.ts';
import type { Task } from '../messaging/task.ts';
import { askCommand } from './ask-queue-coordinator.ts';
import { updateDocument } from './named-queues/parts.ts';
import { handlerOf, type RequestContext } from './request-context.ts';

const DOCUMENT_CHARS_MAX = 8_192;
const VHOSTS_MAX = 1_000;

function parse(json: string): Result<unknown> {
  try {
    return nestsTooDeep(json) ? failed('INVALID_REQUEST', 'the JSON nests too deep') : ok(JSON.parse(json));
  } catch {
    return failed('INVALID_REQUEST', 'json is not valid JSON');
  }
}

function check<T>(shape: Shape<T>, value: unknown): Result<T> {
  const validation = new ValidationContext(true);
  const checked = shape.read(value, validation);
  return checked === undefined ? { ok: false, fault: validation.fault() } : ok(checked);
}

/**
 * Lists the virtual hosts. Without `describe` on the cluster, the only user document is the caller's own, and the virtual
 * host of an app needs a right on one of its queues or exchanges.
 */
function listing(context: RequestContext, options: AmqpOptions): VhostListing {
  const principal = context.principal?.();
  const seesAll = principal === undefined || !context.security.authorize(principal, 'describe', CLUSTER);
  const sees = (vhost: string): boolean =>
    seesAll ||
    findApp(context.metadata.documents, vhost) === undefined ||
    (['queue', 'exchange'] as const).some((type) =>
      context.security.policy?.allowsAny(principal, 'describe', type, vhostPrefix(vhost)),
    );
  const configured = [...options.vhosts].filter(sees);
  const documents = context.metadata.documents
    .list(AMQP_DOCUMENTS)
    .filter(
      ({ key }) =>
        seesAll || (key.startsWith('vhost/') ? sees(key.slice('vhost/'.length)) : key === `user/${principal.user}`),
    );
  const created = documents.flatMap(({ key }) => (key.startsWith('vhost/') ? key.slice('vhost/'.length) : []));
  return {
    configured,
    documents: Object.fromEntries(documents.map(({ key, json }) => [key, JSON.parse(json)])),
    topics: Object.fromEntries([...configured, ...created].map((vhost) => [vhost, options.topicOf(vhost)[0]])),
  };
}

function checkDocument(
  { metadata }: RequestContext,
  options: AmqpOptions,
  { name: key, json }: RequestOf<'amqp'>,
  value: unknown,
): Result<unknown> {
  if (json.length > DOCUMENT_CHARS_MAX)
    return failed('INVALID_REQUEST', `a document may have ${DOCUMENT_CHARS_MAX} characters`);
  if (value === null || !key.startsWith('vhost/')) return ok(value);
  const vhost = key.slice('vhost/'.length);
  if (!isVhostName(vhost)) return failed('INVALID_NAME', VHOST_RULE);
  const topic = metadata.topic(options.topicOf(vhost)[0]);
  if (topic !== undefined && !isTopicOf(vhost, topic.settings) && !findVhost(options, metadata.documents, vhost))
    return failed('INVALID_NAME', `the virtual host needs the topic ${topic.name}, which was not created for it`);
  const others = metadata.documents
    .list(AMQP_DOCUMENTS)
    .filter((one) => one.key.startsWith('vhost/') && one.key !== key);
  return others.length < VHOSTS_MAX
    ? check(vhostRecord, value)
    : failed('INVALID_REQUEST', `there may be ${VHOSTS_MAX} virtual hosts`);
}

export const amqpCall = handlerOf(function* (context, request: RequestOf<'amqp'>) {
  const result = yield* serve(context, request);
  return result.ok ? ok({ call: 'amqp', json: JSON.stringify(result.value) }) : result;
});

function* serve(context: RequestContext, request: RequestOf<'amqp'>): Task<Result<unknown>> {
  const { action, name, validateOnly, undo } = request;
  const options = context.amqp;
  const given = parse(request.json);
  if (!given.ok) return given;
  if (options === undefined) return failed('INVALID_REQUEST', 'this node has no AMQP settings');
  if (validateOnly && action !== 'change')
    return failed('INVALID_REQUEST', `validateOnly needs the action change, got ${action}`);
  if (action === 'vhosts') return ok(listing(context, options));
  if (action === 'write') {
    const decide = (): Result<unknown> => checkDocument(context, options, request, given.value);
    const written = yield* updateDocument(context, { namespace: AMQP_DOCUMENTS, key: name }, decide);
    return written.ok ? ok(null) : written;
  }
  const checked = check(managementAction, { ...(given.value as object), action });
  if (!checked.ok) return checked;
  const vhost = findVhost(options, context.metadata.documents, name);
  if (vhost === undefined || (vhost.deleting && action !== 'clear'))
    return ok({ error: { replyCode: 404, replyText: `NOT_FOUND - no vhost '${name}'` } });
  const principal = context.principal?.() ?? { user: ANONYMOUS, address: '' };
  const mode = { ...(validateOnly && { validateOnly }), ...(undo && { undo }) };
  const command = { op: 'manage', vhost: name, principal, action: checked.value, ...mode };
  return yield* askCommand(context, coordinatorOfScope(name), { extension: AMQP_EXTENSION, scope: name, command });
}
