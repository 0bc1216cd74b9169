/** Executes the actions of operators and tools, each in a short session with its user's rights. */

import type { Address } from '../../../runtime/actor.ts';
import { CLUSTER } from '../../../src/model/access/access.ts';
import type {
  AmqpChange,
  ChangeOutcome,
  GotMessage,
  ManagementAction,
  Policy,
  Refused,
} from '../../../src/model/amqp/management.ts';
import { policyScope, qualifiedName } from '../../../src/model/amqp/mapping.ts';
import { failed, ok, type Result } from '../../../src/model/faults.ts';
import { MIB } from '../../../src/model/limits.ts';
import { newUndoId, undoEntry } from '../../../src/model/operations/undo.ts';
import { AmqpError, type Reason, reasonOf } from '../../../src/protocols/amqp/errors.ts';
import { checkShort, propertiesFromJson, propertiesToJson, tableFromJson } from '../../../src/protocols/amqp/json.ts';
import { type Binding, bindingId } from '../../../src/protocols/amqp/matchers.ts';
import { checkPolicy, Policies } from '../../../src/protocols/amqp/policies.ts';
import { bufferOf } from '../../../src/protocols/amqp/wire.ts';
import { gather } from '../../messaging/gather.ts';
import { freshUuid } from '../../uuid.ts';
import { type Answer, REPLY_TO, type SettledRange, STATUS, type TopologyMethod } from '../contract.ts';
import { Client } from './client.ts';
import { inSteps } from './in-steps.ts';
import { bindingKeyOf, report } from './management-reports.ts';
import { checkUnprotected, withProtection } from './protection.ts';
import type { Role } from './role.ts';
import { Session, unlessFailed } from './session.ts';
import { askPeer, type ManageCommand } from './sync.ts';
import { checkRemoval } from './topology.ts';
import { storeEntry } from './undo.ts';

type Respond<T = unknown> = (result: Result<T>) => void;
type PolicyChange = AmqpChange & { readonly change: 'policy' | 'deletePolicy' };
type Action<Name> = ManagementAction & { readonly action: Name };

const CHANNEL = 1;
/** One `get` takes no further message once it has this much. */
const GOT_BYTES_MAX = 4 * MIB;
const FLAGS = { ticket: 0, noWait: false, passive: false } as const;

let lastSession = 0;

export function manage(role: Role, command: ManageCommand, from: Address, respond: Respond): void {
  const { vhost, principal, action } = command;
  const identity = { vhost, principal, connection: `management-${++lastSession}`, epoch: 0 };
  const session = new Session(new Client(role, from, identity));
  session.client.mayConsumeNextQueue = false;
  const finish: Respond = (result) => {
    session.close(false);
    respond(result);
  };
  const attempt = (run: () => void) => () => {
    try {
      run();
    } catch (error) {
      finish(ok({ error: reasonOf(error) }));
    }
  };
  if (action.action === 'report') report(session.client, action, finish);
  else if (action.action === 'get') get(session, command, action, finish);
  else if (action.action === 'publish') attempt(() => publish(session, action, finish))();
  else if (action.action === 'change' && command.validateOnly)
    role.whenReady(unlessFailed(finish, () => finish(ok(action.changes.map((one) => validate(session.client, one))))));
  else if (action.action === 'change')
    role.whenReady(unlessFailed(finish, () => changeAll(session, action.changes, command.undo, finish)));
  else attempt(() => clear(role, finish))();
}

function clear(role: Role, finish: Respond): void {
  const { vhost, environment } = role;
  for (const queue of vhost.queues.values()) checkUnprotected(vhost, queue, 'its vhost cannot be emptied');
  inSteps(environment.host, vhost.clear(), () => role.whenSettled(unlessFailed(finish, () => finish(ok({})))));
}

function changeAll(
  session: Session,
  changes: readonly AmqpChange[],
  undo: string | undefined,
  respond: Respond<ChangeOutcome[]>,
): void {
  const settle = gather<Result<ChangeOutcome>>(changes.length, (results) =>
    respond(
      (results.find((result) => !result.ok) as Result<never>) ??
        ok(results.flatMap((result) => (result.ok ? result.value : []))),
    ),
  );
  for (const [index, change] of changes.entries())
    try {
      execute(session, change, changes.length === 1 ? undo : undefined, (result) => settle(index, result));
    } catch (error) {
      settle(index, ok({ error: reasonOf(error) }));
    }
}

function validate(client: Client, change: AmqpChange): ChangeOutcome {
  try {
    if (!('ifEmpty' in change) || change.ifEmpty || change.ifUnused)
      throw new AmqpError('PRECONDITION_FAILED', 'only an unconditional purge or deletion has a dry run');
    const [method, outcome] = methodOf(client, change);
    checkRemoval(client, method);
    return outcome;
  } catch (error) {
    return { error: reasonOf(error) };
  }
}

/** @throws AmqpError before it has started anything. */
function execute(
  session: Session,
  change: AmqpChange,
  undo: string | undefined,
  respond: Respond<ChangeOutcome>,
): void {
  const { client } = session;
  if (change.change === 'policy' || change.change === 'deletePolicy') {
    const existed = changePolicy(client, change);
    client.role.whenReconfigured(unlessFailed(respond, () => respond(ok({ existed }))));
    return;
  }
  const [method, outcome] = methodOf(client, change);
  const { host, metadata } = client.environment;
  /** @param isNew no earlier attempt has kept anything for the entry. */
  const run = (kept?: string, isNew = false): void =>
    session.handle({ op: 'topology', method, serverNamed: false, undo: kept }, (answer) => {
      if (!answer.ok) return respond(answer);
      const { error, reply } = answer.value;
      const finish = (): void => respond(ok(error === undefined ? outcome : { error }));
      const isUnused = error !== undefined || (reply?.name === 'queue.purge-ok' && reply.messageCount === 0);
      if (kept !== undefined && isNew && isUnused) host.keeper.forget([kept], finish);
      else finish();
    });
  const removes = method.name === 'queue.purge' || method.name === 'queue.delete';
  const queue = removes ? client.vhost.queues.get(method.queue) : undefined;
  if (queue === undefined || 'error' in validate(client, { ...change, ifEmpty: false, ifUnused: false } as AmqpChange))
    return void run();
  const id = undo ?? newUndoId(freshUuid(host.context.random));
  const isNew = undoEntry(metadata.documents, id) === undefined;
  storeEntry(client, queue, id, method.name === 'queue.delete', (isStored, failure) => {
    if (failure !== null) respond({ ok: false, fault: failure });
    else run(isStored ? id : undefined, isNew);
  });
}

function changePolicy(client: Client, change: PolicyChange): boolean {
  const resource = { type: 'policy', name: qualifiedName(client.vhost.name, change.name) };
  const event = { operation: `amqp.${change.change}`, resource, details: change };
  try {
    const existed = storePolicy(client, change);
    client.environment.security.audit(client.principal, event);
    return existed;
  } catch (thrown) {
    const error = reasonOf(thrown).replyCode === 403 ? 'ACCESS_DENIED' : 'INVALID_REQUEST';
    client.environment.security.audit(client.principal, { ...event, error });
    throw thrown;
  }
}

/** Policies need `alterConfigs` on the queue whose name is only the virtual host's prefix, or `alter` on the cluster. */
function storePolicy(client: Client, change: PolicyChange): boolean {
  const { vhost, principal, runAs, environment } = client;
  const { security } = environment;
  const { name, operator } = change;
  const denial = security.authorize(principal, 'alter', CLUSTER);
  const refusal =
    denial && (operator ? denial : security.authorize(principal, 'alterConfigs', policyScope(vhost.name)));
  if (refusal) throw new AmqpError('ACCESS_REFUSED', refusal.message);
  const existed = vhost.policies.get(name, operator) !== undefined;
  const { change: kind, ...policy } = change;
  if (kind === 'policy') checkPolicy(policy as AmqpChange & { change: 'policy' });
  const given = 'pattern' in policy ? { ...policy, ...(runAs && { runAs }) } : null;
  const stored = withProtection(vhost, name, operator, given);
  if (stored !== null) requireTargets(client, stored);
  if (stored !== null || existed) vhost.setPolicy(name, operator, stored, client.targetOf(null).topicName);
  return existed;
}

/** A policy's dead letters and alternate exchanges need the rights of the user who sets it. */
function requireTargets(client: Client, policy: Policy): void {
  const { queues, exchanges } = client.vhost;
  const { 'dead-letter-exchange': deadLetters, 'alternate-exchange': alternate } = policy.definition;
  const alone = new Policies().with(policy.name, false, { ...policy, operator: false });
  if (typeof deadLetters === 'string') {
    client.require('write', 'exchange', deadLetters);
    for (const [name, { args }] of queues)
      if (alone.of(args['x-queue-type'] ?? 'classic', name).ordinary && !name.startsWith(REPLY_TO))
        client.require('read', 'queue', name);
  }
  if (typeof alternate === 'string') {
    client.require('write', 'exchange', alternate);
    for (const name of exchanges.keys())
      if (name !== '' && alone.of('exchange', name).ordinary) client.require('read', 'exchange', name);
  }
}

function methodOf(
  { vhost }: Client,
  change: Exclude<AmqpChange, { change: 'policy' | 'deletePolicy' }>,
): [TopologyMethod, ChangeOutcome] {
  if ('source' in change) {
    const { source, destinationType, destination } = change;
    const hasEnds = (one: Binding): boolean =>
      one.destinationType === destinationType && one.destination === destination;
    const binding =
      change.change === 'bind'
        ? {
            source,
            destinationType,
            destination,
            routingKey: checkShort('a routing key', change.routingKey),
            args: tableFromJson(change.arguments),
          }
        : [...(vhost.exchanges.get(source)?.outgoing ?? [])].find(
            (one) => hasEnds(one) && bindingKeyOf(one) === change.key,
          );
    if (binding === undefined) throw new AmqpError('NOT_FOUND', `no such binding in vhost '${vhost.name}'`);
    const { routingKey, args } = binding;
    const ends = { ...FLAGS, exchange: source, routingKey, args };
    const method: TopologyMethod =
      destinationType === 'queue'
        ? { ...ends, name: `queue.${change.change}`, queue: destination }
        : { ...ends, name: `exchange.${change.change}`, destination };
    return [method, { existed: vhost.bindings.has(bindingId(binding)), key: bindingKeyOf(binding) }];
  }
  const name = checkShort('a name', change.name);
  const existed = (
    change.change === 'exchange' || change.change === 'deleteExchange' ? vhost.exchanges : vhost.queues
  ).has(name);
  if (!('arguments' in change)) {
    const { ifUnused, ifEmpty } = change;
    if (change.change === 'deleteExchange')
      return [{ ...FLAGS, name: 'exchange.delete', exchange: name, ifUnused }, { existed }];
    const removal = change.change === 'purge' ? 'queue.purge' : 'queue.delete';
    return [{ ...FLAGS, name: removal, queue: name, ifUnused, ifEmpty } as TopologyMethod, { existed }];
  }
  const common = {
    ...FLAGS,
    durable: change.durable,
    autoDelete: change.autoDelete,
    args: tableFromJson(change.arguments),
  };
  return change.change === 'queue'
    ? [{ ...common, name: 'queue.declare', queue: name, exclusive: false }, { existed }]
    : [
        { ...common, name: 'exchange.declare', exchange: name, type: change.type, internal: change.internal },
        { existed },
      ];
}

function publish(session: Session, action: Action<'publish'>, respond: Respond<boolean | Refused>): void {
  const { principal, environment } = session.client;
  const body = Buffer.from(action.payload, 'base64');
  const { user_id: user = principal.user } = action.properties;
  if (environment.security.enabled && user !== principal.user)
    throw new AmqpError('PRECONDITION_FAILED', `user_id must be that of the authenticated user, '${principal.user}'`);
  if (body.length > environment.options.messageBytesMax)
    throw new AmqpError(
      'PRECONDITION_FAILED',
      `message size ${body.length} is larger than configured max size ${environment.options.messageBytesMax}`,
    );
  const message = [
    CHANNEL,
    action.exchange,
    checkShort('a routing key', action.routingKey),
    propertiesFromJson(action.properties),
    body,
  ] as const;
  session.handle({ op: 'publish', messages: [message], partition: 0 }, (answer) => {
    if (!answer.ok) return respond(answer);
    const status = answer.value.error ?? answer.value.statuses?.[0];
    if (typeof status === 'object') respond(ok({ error: status }));
    else if (status === STATUS.blocked)
      respond(failed('OVERLOADED', `publishers of this exchange are blocked: ${answer.value.blockedReason}`));
    else if (status === STATUS.nacked)
      respond(ok({ error: { replyCode: 406, replyText: 'a queue has refused the message, or it may not be stored' } }));
    else respond(ok(status === STATUS.routed));
  });
}

/** All messages are taken before any is settled, so that a released one does not come again. */
function get(
  session: Session,
  command: ManageCommand,
  { queue, count, mode, truncate }: Action<'get'>,
  respond: Respond<GotMessage[] | Refused>,
): void {
  const messages: GotMessage[] = [];
  const settled: SettledRange[] = [];
  let bytes = 0;
  const settle = (action: SettledRange['action'], then: Result<GotMessage[] | { error: Reason }>): void => {
    const progress = {
      op: 'progress',
      settled: settled.map((range) => ({ ...range, action })),
      forgotten: [],
      written: 0,
      closed: [],
    } as const;
    session.handle(progress, () => session.handle({ op: 'commit' }, () => respond(then)));
  };
  const took = (answer: Result<Answer>): void => {
    if (!answer.ok) settle('release', answer);
    else if (answer.value.at !== undefined) askPeer(session.client.environment, answer.value.at, command, respond);
    else if (answer.value.error !== undefined) settle('release', ok({ error: answer.value.error }));
    else if (answer.value.got === undefined) settle(mode, ok(messages));
    else add(answer.value.got);
  };
  const add = (got: NonNullable<Answer['got']>): void => {
    const [position, redelivered, exchange, routingKey, headers, body] = got.message;
    const payload = bufferOf(body).toString('base64', 0, truncate);
    const properties = propertiesToJson(headers);
    messages.push({
      exchange,
      routingKey,
      redelivered,
      messageCount: got.messageCount,
      properties,
      bytes: body.length,
      payload,
    });
    settled.push({ origin: got.origin, action: mode, first: position, last: position });
    bytes += payload.length + JSON.stringify(properties).length;
    if (messages.length < count && bytes < GOT_BYTES_MAX) session.client.environment.host.after(0, next);
    else settle(mode, ok(messages));
  };
  const next = (): void => session.handle({ op: 'get', channel: CHANNEL, queue, noAck: false }, took);
  next();
}
