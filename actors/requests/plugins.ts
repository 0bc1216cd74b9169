/** Passes delayed messages through interceptors and schema validation, and forwards requests about plugins and connectors. */

import { denyIndirect, onTopic } from '../../src/core/access/indirect.ts';
import { CLUSTER } from '../../src/model/access/access.ts';
import { withoutExpiry } from '../../src/model/access/principal.ts';
import { ownerOfActors } from '../../src/model/components/actor-owners.ts';
import { componentsOf, groupOfPlugin, startCommandOf } from '../../src/model/components/components.ts';
import { BROKER_ORIGIN, type PluginStatus, withPluginState } from '../../src/model/components/plugins.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import { type ReplyOf, type RequestOf, rulesOf } from '../../src/requests/request.ts';
import { type Done, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from './request-context.ts';
import { denyAfterWait } from './request-guard.ts';
import { schedulingCall } from './scheduling.ts';

type Delayed = RequestOf<'schedule' | 'repeat' | 'prepareMessage'>;

/** Delayed messages are intercepted when they are accepted, while their client can still receive an error. */
export function scheduleIntercepted(context: RequestContext, request: Delayed, done: Done): void {
  const { topics, plugins, actor } = context;
  const deadline = context.monotonic() + RESPONSE_MS_MAX;
  const rightsVersion = context.security.version;
  topics.lookUp(request.topic, (topic) => {
    if (!topic.ok) return refuse(done, topic.fault);
    const call = plugins?.interceptCall(topic.value.name, false);
    if (!call) return schedulingCall(context, request, done);
    const client = context.origin?.() ?? BROKER_ORIGIN;
    // The requests of one RocketMQ connection may come from several users.
    const origin = { ...client, user: request.delegation?.runAs.user ?? client.user };
    const sender = context.principal?.();
    const isTrusted =
      !context.security.enabled ||
      (sender !== undefined && context.security.authorize(sender, 'alter', CLUSTER) === null);
    const timed = { ...call, isTrusted, timeoutMs: RESPONSE_MS_MAX };
    plugins?.interceptBatch(actor, timed, origin, request.batch, undefined, deadline, (result) => {
      const denied = context.security.version === rightsVersion ? null : denySender(context, request);
      if (denied !== null) refuse(done, denied);
      else if (result.ok) schedulingCall(context, { ...request, batch: result.value ?? request.batch }, done);
      else refuse(done, result.fault);
    });
  });
}

function denySender({ security, principal }: RequestContext, request: Delayed): Fault | null {
  const { delegation } = request;
  const sender = principal?.();
  if (delegation !== undefined) return denyIndirect(security, delegation.runAs, delegation.rights);
  if (sender === undefined)
    return denyIndirect(security, undefined, [onTopic('write', security.topic(request.topic)?.name)]);
  return denyAfterWait(security, withoutExpiry(sender), rulesOf(request).needs(request));
}

/** A caller without the right to describe the cluster sees the actors of apps whose group it may describe. */
export function pluginsCall(context: RequestContext, request: RequestOf<'plugins'>, done: Done): void {
  const { plugins, actor, security, metadata } = context;
  const { action, name, file, options, app, adopt, validateOnly } = request;
  const caller = action === 'list' ? context.principal?.() : undefined;
  const denied = caller ? security.authorize(caller, 'describe', CLUSTER) : null;
  const isVisible = ({ name }: { readonly name: string }): boolean =>
    !caller ||
    denied === null ||
    (ownerOfActors(metadata.documents, name) !== undefined &&
      security.authorize(caller, 'describe', { type: 'group', name: groupOfPlugin(name) }) === null);
  const shown = (status: PluginStatus): PluginStatus => {
    const owner = ownerOfActors(metadata.documents, status.name);
    return { ...withPluginState(status), ...(owner && { app: owner }) };
  };
  if (denied !== null && !componentsOf(metadata.documents).all.some(isVisible)) refuse(done, denied);
  else if (plugins === undefined) refuse(done, fault('UNAVAILABLE', 'this node has no plugin host'));
  else if (validateOnly && action !== 'remove')
    refuse(done, fault('INVALID_REQUEST', `validateOnly needs the action remove, got ${action}`));
  else
    plugins.call<PluginStatus[]>(
      actor,
      { call: { kind: 'manage', action, name, file, options, app, adopt, ...(validateOnly && { validateOnly }) } },
      context.monotonic() + RESPONSE_MS_MAX,
      ({ result }) =>
        result.ok
          ? done({ call: 'plugins', plugins: result.value.filter(isVisible).map(shown) }, NO_HOLDS)
          : refuse(done, result.fault),
    );
}

export function checkActorsCall(context: RequestContext, request: RequestOf<'checkActors'>, done: Done): void {
  const refusal = actorsRefusal(context, request);
  if (refusal === null) done({ call: 'checkActors' }, NO_HOLDS);
  else refuse(done, refusal);
}

function actorsRefusal({ metadata }: RequestContext, { name, action }: RequestOf<'checkActors'>): Fault | null {
  // A message waits in the inbox for a plugin that is stopped, but a change would expire.
  if (action === 'requestIds') return null;
  const plugin = componentsOf(metadata.documents).declaredFor(groupOfPlugin(name));
  if (plugin?.kind !== 'actors' || plugin.isRemoved)
    return {
      ...fault('UNKNOWN_TOPIC', `no plugin named ${name} has keyed actors`),
      hint: 'Check the name with "callboard plugin list".',
    };
  if (plugin.isEnabled) return null;
  const reason = plugin.isAbsent ? 'is on no live node' : `is disabled; first run "${startCommandOf(plugin)}"`;
  return {
    ...fault('INVALID_REQUEST', `the plugin ${name} ${reason}`),
    hint: 'The running plugin carries out each change of an actor.',
  };
}

export function connectorsCall(
  context: RequestContext,
  { action, name, test, setAside }: RequestOf<'connectors'>,
  done: Done,
): void {
  const { plugins, actor } = context;
  if (plugins === undefined) refuse(done, fault('UNAVAILABLE', 'this node has no plugin host'));
  else
    plugins.call<Omit<ReplyOf<'connectors'>, 'call'>>(
      actor,
      { call: { kind: 'connectors', action, name, test, setAside } },
      context.monotonic() + RESPONSE_MS_MAX,
      ({ result }) =>
        result.ok ? done({ call: 'connectors', ...result.value }, NO_HOLDS) : refuse(done, result.fault),
    );
}
