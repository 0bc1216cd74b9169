/** The calls that remove accounts, rules, plugins, nodes, mirrors and undo entries. */

import { tryParseJson } from '../../../src/base/json.ts';
import { printable } from '../../../src/base/printable.ts';
import { fault, ok } from '../../../src/model/faults.ts';
import { droppedFor, handlesMessages } from '../../../src/model/operations/dependents.ts';
import { NO_IMPACT, noting } from '../../../src/model/operations/impact.ts';
import { countText } from '../../../src/model/operations/impact-text.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import type { Task } from '../../messaging/task.ts';
import { changeCluster, describeCluster } from '../cluster.ts';
import { delegations } from '../delegations.ts';
import { Survey } from '../dependents/survey.ts';
import { mirrorCall } from '../mirrors.ts';
import { checkActorsCall, pluginsCall } from '../plugins.ts';
import { accessCall, allTopics, handle, type RequestContext, refuse } from '../request-context.ts';
import { undoCall } from '../undo/undo.ts';
import type { Counted, Destructions } from './sequence.ts';

const OBJECTS_NAMED_MAX = 10;

export const ADMINISTRATION = {
  deleteUser: {
    check: accessCall,
    *count(context, { name, validateOnly }) {
      const rules = context.security.policy?.rules.filter(({ user }) => user === name) ?? [];
      // After a real deletion, a review of the delegations tells which objects have actually stopped.
      const consequence = 'stop unless another of their recorded users has the rights';
      const relying = validateOnly ? yield* delegationNotes(context, name, consequence) : [];
      return ok({
        impact: noting(`The user's logins end, and it loses ${countText(rules.length, 'ACL rule')}.`, ...relying),
      });
    },
    keeps: 'never',
    apply: accessCall,
  },
  alterAcls: {
    check: accessCall,
    *count(context, { remove }) {
      const users = new Set(remove.flatMap(({ user, effect }) => (effect === 'allow' && user !== '*' ? user : [])));
      const notes: string[] = [];
      for (const user of [...users].slice(0, OBJECTS_NAMED_MAX))
        notes.push(...(yield* delegationNotes(context, user, 'can stop if they lose one that they need')));
      return ok({ impact: noting(...notes) });
    },
    keeps: 'never',
    apply: accessCall,
  },
  alterBan: { check: accessCall, keeps: 'never', apply: accessCall },
  delegations: {
    check(context, { endUser, ...selection }, done) {
      if (selection.assign !== undefined) refuse(done, fault('INVALID_REQUEST', 'assign has no dry run'));
      else delegations(context, { ...selection, ...(endUser !== undefined && { ofUser: endUser }) }, done);
    },
    *count(context, { endUser = '' }) {
      return ok({
        impact: noting(...(yield* delegationNotes(context, endUser, 'end if they are delayed or repeating messages'))),
      });
    },
    keeps: 'never',
    apply: delegations,
  },
  plugins: { check: pluginsCall, count: countPluginRemoval, keeps: 'never', apply: pluginsCall },
  checkActors: { check: checkActorsCall, keeps: 'never', apply: checkActorsCall },
  changeCluster: { check: changeCluster, count: countNodeRemoval, keeps: 'never', apply: changeCluster },
  mirror: {
    check(context, request, done) {
      const options = JSON.stringify({ ...Object(tryParseJson(request.options)), dryRun: true });
      mirrorCall(context, { ...request, options }, done);
    },
    count: countMirrorDeletion,
    keeps: 'never',
    apply: mirrorCall,
  },
  undo: { check: undoCall, keeps: 'never', apply: undoCall },
} satisfies Destructions;

/** Names the objects for which the broker acts with the user's rights. */
function* delegationNotes(context: RequestContext, user: string, consequence: string): Task<string[]> {
  if (!context.security.enabled) return [];
  const found = yield* handle(context, delegations, { call: 'delegations', ofUser: user });
  if (!found.ok) return [`The objects that rely on the user are unknown: ${found.fault.message}.`];
  const names = found.value.items.filter((item) => item.user === user).map(({ type, name }) => `${type} ${name}`);
  if (names.length === 0) return [];
  const more = found.value.more || names.length > OBJECTS_NAMED_MAX ? ', and more' : '';
  const listed = names.slice(0, OBJECTS_NAMED_MAX).join(', ');
  return [printable(`These act with the rights of ${user}, and ${consequence}: ${listed}${more}.`)];
}

function* countPluginRemoval(context: RequestContext, { name }: RequestOf<'plugins'>): Counted<'plugins'> {
  const listed = yield* handle(context, pluginsCall, { call: 'plugins', action: 'list', name: '' });
  if (!listed.ok) return listed;
  const { consumes = [], intercepts = [] } = listed.value.plugins.find((one) => one.name === name) ?? {};
  const notes = [
    intercepts.length > 0 && `Messages for ${intercepts.join(', ')} are then stored without passing through it.`,
    consumes.length > 0 && `It stops consuming ${consumes.join(', ')}. Its offsets, state and dead letters stay.`,
  ];
  return ok({ impact: noting(...notes.filter((note) => note !== false)) });
}

function* countNodeRemoval(context: RequestContext, { change }: RequestOf<'changeCluster'>): Counted<'changeCluster'> {
  if (change.kind !== 'removeNode') return ok({ impact: noting('Acknowledged messages of the group may be lost.') });
  const described = yield* handle(context, describeCluster, { call: 'describeCluster' });
  if (!described.ok) return described;
  const { replicas = 0, leaders = 0 } = described.value.nodes.find(({ node }) => node === change.node) ?? {};
  const load = `hands over ${countText(replicas, 'replica')} and leads ${countText(leaders, 'partition')}`;
  return ok({ impact: noting(`Node ${change.node} ${load}. A replica is dropped only after it has been copied.`) });
}

/** The mirror's manager counts its messages in the action's result. These are the consumers of the topics that go with it. */
function* countMirrorDeletion(
  context: RequestContext,
  { action, name, options }: RequestOf<'mirror'>,
): Counted<'mirror'> {
  if (action !== 'delete' || Object(tryParseJson(options)).topics !== 'delete') return ok({});
  const topics = yield* allTopics(context);
  if (!topics.ok) return topics;
  const survey = new Survey(context);
  yield* survey.addTopics(topics.value.filter(({ mirror }) => mirror?.name === name && mirror.state === 'copying'));
  const { dependents, notes } = survey.result();
  return survey.unlessProtected({ ...NO_IMPACT, effects: dependents.filter(handlesMessages).map(droppedFor), notes });
}
