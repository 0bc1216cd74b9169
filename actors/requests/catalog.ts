/** Handles requests for topics, topic defaults and producer ids through the metadata cache and the catalog. */

import { denyIndirect, mappingRights, recordedUser } from '../../src/core/access/indirect.ts';
import type { Keeping } from '../../src/core/catalog/kept-topics.ts';
import { fault, ok, type Result } from '../../src/model/faults.ts';
import { supports } from '../../src/model/features.ts';
import { listThrottles, RATES } from '../../src/model/metadata/throttles.ts';
import { CONDITION_UNSUPPORTED } from '../../src/model/metadata/versions.ts';
import { isStateTopic } from '../../src/model/mirror/link.ts';
import { addsMapping, type TopicEnds } from '../../src/model/topics/mapping-starts.ts';
import { isOffsetsTopic, OFFSETS_TOPIC } from '../../src/model/topics/offsets-topic.ts';
import type { Topic, TopicSettings } from '../../src/model/topics/topic.ts';
import { picked } from '../../src/model/topics/topic-defaults.ts';
import { type Reply, type ReplyOf, type RequestOf, rulesOf } from '../../src/requests/request.ts';
import type { CatalogCall } from '../messaging/ask-catalog.ts';
import { gather } from '../messaging/gather.ts';
import { runTask } from '../messaging/task.ts';
import { askLeaders } from './key-placement.ts';
import { withMqttStarted } from './mqtt-start.ts';
import {
  allowanceOf,
  catalogStep,
  chargeInFlight,
  type Done,
  handlerOf,
  NO_HOLDS,
  type RequestContext,
  refuse,
} from './request-context.ts';
import { denyAfterWait } from './request-guard.ts';
import { submitSettings } from './retention-changes.ts';
import { keepingOf } from './undo/topics.ts';

type ChangeRequest = RequestOf<'createTopic'> | RequestOf<'alterTopic'> | RequestOf<'deleteTopic'>;

/** How long a new mapping waits for partitions that have no leader. */
const ENDS_MS_MAX = 15_000;

export function resolve(context: RequestContext, request: RequestOf<'resolve'>, done: Done): void {
  const { names, ids = [], create, internal } = request;
  const asked = [...names, ...ids];
  const settle = gather<ReplyOf<'resolve'>['topics'][number]>(asked.length, (topics) =>
    done({ call: 'resolve', topics }, NO_HOLDS),
  );
  asked.forEach((topic, index) => {
    const then = (found: Result<Topic>): void =>
      settle(index, found.ok ? { topic: found.value } : { name: String(topic), fault: found.fault });
    if (internal && isOffsetsTopic(topic)) settle(index, { topic: OFFSETS_TOPIC });
    else if (!create) context.topics.byName(topic, false, then);
    else
      context.topics.byName(
        topic,
        true,
        (found) => (found.ok ? withMqttStarted(context, found.value, () => then(found)) : then(found)),
        allowanceOf(context),
      );
  });
}

export function topics(context: RequestContext, { ids }: RequestOf<'topics'>, done: Done): void {
  context.topics.list((found) => {
    if (found.ok) done({ call: 'topics', topics: found.value.filter(({ name }) => !isStateTopic(name)) }, NO_HOLDS);
    else refuse(done, found.fault);
  }, ids);
}

export function changeTopic(context: RequestContext, request: ChangeRequest, done: Done): void {
  const replicas = request.call === 'deleteTopic' ? 0 : (request.settings.replicas ?? 0);
  if (replicas > 1 && !context.metadata.clustered) {
    refuse(done, fault('INVALID_REPLICATION_FACTOR', `replicas is ${replicas}, but this is a standalone node`));
    return;
  }
  if ('ifVersion' in request && !supports(context.metadata.cluster, 'conditions')) refuse(done, CONDITION_UNSUPPORTED);
  else if (request.call === 'deleteTopic' && !request.validateOnly)
    runTask(keepingOf(context, request), (keep) => submit(context, request, done, keep && { keep }));
  else if (request.call !== 'alterTopic' || request.validateOnly || !namesMapping(request))
    submit(context, request, done);
  else
    context.topics.byName(request.name, false, (found) => {
      if (!found.ok && found.fault.retryable) refuse(done, found.fault);
      else if (found.ok && addsMapping(found.value.settings, settingsAfter(found.value.settings, request)))
        addMapping(context, request, found.value, done);
      else submit(context, request, done);
    });
}

const namesMapping = (request: RequestOf<'alterTopic'>): boolean =>
  ['mqttPrefix', 'amqpExchange', 'amqpVhost'].some((name) => name in settingsAfter({}, request));

const settingsAfter = (
  before: Partial<TopicSettings> | undefined,
  request: RequestOf<'createTopic'> | RequestOf<'alterTopic'>,
): Partial<TopicSettings> => ({
  ...before,
  ...(request.call === 'alterTopic' && picked({}, request.byDefault ?? [])),
  ...request.settings,
});

/** The mapping starts at the present end offsets, so it covers every record that is written after the response. */
function addMapping(context: RequestContext, request: RequestOf<'alterTopic'>, topic: Topic, respond: Done): void {
  const done = chargeInFlight(context, topic.partitions.length, respond);
  if (done === null) return;
  runTask(askLeaders<'found'>(context, topic.partitions, { type: 'find', at: 'end' }, ENDS_MS_MAX), (ends) => {
    const offsets: number[] = [];
    for (const [index, end] of ends.entries()) {
      const need = `a mapping needs the end offset of partition ${index} of ${topic.name}`;
      if (!end.ok) return refuse(done, fault('UNAVAILABLE', `${need}: ${end.fault.message}`));
      offsets.push(end.value.offset);
    }
    const principal = request.principal ?? context.principal?.();
    const denied = principal && denyAfterWait(context.security, principal, rulesOf(request).needs(request));
    if (denied) refuse(done, denied);
    else submit(context, request, done, { ends: { topic: topic.id, offsets } });
  });
}

function submit(
  context: RequestContext,
  request: ChangeRequest,
  done: Done,
  found?: { ends: TopicEnds } | { keep: Keeping },
): void {
  const { call } = request;
  const users = request.call === 'deleteTopic' ? ok({}) : usersOf(context, request);
  if (!users.ok) {
    refuse(done, users.fault);
    return;
  }
  const change = { ...changeOf(request), ...users.value, ...found };
  const submitted =
    change.type === 'alter' ? submitSettings<'changed'>(context, change) : catalogStep<'changed'>(context, change);
  runTask(submitted, (changed) => {
    if (!changed.ok) return refuse(done, changed.fault);
    // The cast is needed because each reply type has its own literal `call`.
    const respond = (): void => done({ call, topic: changed.value.topic } as Reply, NO_HOLDS);
    // The producers of a topic that gets a mapping have resolved it before.
    if ('ends' in change) withMqttStarted(context, changed.value.topic, respond);
    else respond();
  });
}

/** Checks a new mapping, and returns the users that the topic records. */
function usersOf(context: RequestContext, request: RequestOf<'createTopic'> | RequestOf<'alterTopic'>): Result<object> {
  const { security } = context;
  const principal = request.principal ?? context.principal?.();
  if (principal === undefined || !security.enabled) return ok({});
  const before = request.call === 'alterTopic' ? security.topic(request.name)?.settings : undefined;
  const rights = mappingRights(settingsAfter(before, request));
  const held = new Set(mappingRights(before ?? {}).map((right) => JSON.stringify(right)));
  const allowance = security.allowance(principal);
  if (rights.every((right) => held.has(JSON.stringify(right)))) return ok({ allowance });
  const mappedBy = recordedUser(principal);
  const denied = denyIndirect(security, mappedBy, rights);
  return denied === null ? ok({ allowance, mappedBy }) : { ok: false, fault: denied };
}

function changeOf(request: ChangeRequest): CatalogCall {
  const { call, principal: _, seen: __, ...fields } = { principal: undefined, seen: undefined, ...request };
  switch (request.call) {
    case 'createTopic':
      return { ...(fields as Omit<RequestOf<'createTopic'>, 'call'>), type: 'create', onDemand: false };
    case 'alterTopic':
      return { ...(fields as Omit<RequestOf<'alterTopic'>, 'call'>), type: 'alter' };
    case 'deleteTopic': {
      const { name, validateOnly = false, ifVersion } = request;
      return { type: 'remove', name, validateOnly, ...(ifVersion && { ifVersion }) };
    }
  }
}

export const producer = handlerOf(function* (context) {
  const reply = yield* catalogStep<'producer'>(context, { type: 'producer' });
  return reply.ok ? ok({ call: 'producer', producerId: reply.value.producerId, epoch: reply.value.epoch }) : reply;
});

/** Topic defaults are not cached, so every call goes to the catalog. */
export const defaults = handlerOf(function* (context) {
  const reply = yield* catalogStep<'defaults'>(context, { type: 'defaults' });
  const throttles = listThrottles(context.metadata.documents, RATES);
  return reply.ok ? ok({ call: 'defaults', altered: reply.value.altered, throttles }) : reply;
});

export const alterDefaults = handlerOf(function* (context, request: RequestOf<'alterDefaults'>) {
  const { call, change, validateOnly = false, undo, final } = request;
  const altered = yield* submitSettings(context, { type: call, change, validateOnly, final, ...(undo && { undo }) });
  return altered.ok ? ok({ call }) : altered;
});
