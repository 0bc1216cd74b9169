/** Decides to which app keyed actors may belong, and what that app's rights allow them. */
import { denyIndirect, onTopic } from '../../src/core/access/indirect.ts';
import type { Authorizer } from '../../src/model/access/access.ts';
import { findApp } from '../../src/model/budgets/app.ts';
import { accountOf } from '../../src/model/budgets/usage.ts';
import { logTopicOf, ownerOfActors } from '../../src/model/components/actor-owners.ts';
import { groupOfPlugin } from '../../src/model/components/components.ts';
import { actorTopicsOf } from '../../src/model/components/keyed-actors.ts';
import { type Fault, failed, fault, ok, type Result } from '../../src/model/faults.ts';
import { supports } from '../../src/model/features.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { deadLetterTopicOf } from '../../src/model/queues/named-queue.ts';
import type { OwnerChange, PluginGatewayRequest } from './contract.ts';

type Request<Type> = Extract<PluginGatewayRequest, { readonly type: Type }>;

/** Without a choice, actors that have topics keep their app, so that a forgotten option cannot give them all rights. */
export function chooseOwner(metadata: ShardMetadata, request: Request<'chooseOwner'>): Result<OwnerChange> {
  const { plugin, app, adopt } = request;
  const before = ownerOfActors(metadata.documents, plugin);
  const names = [...Object.values(actorTopicsOf(plugin)), deadLetterTopicOf(groupOfPlugin(plugin)), logTopicOf(plugin)];
  const hasTopics = names.some((name) => metadata.topic(name) !== undefined);
  if (app === undefined || app === before) return ok({ before, after: hasTopics ? before : app });
  if (findApp(metadata.documents, app)?.state !== 'ready')
    return failed('INVALID_PLUGIN', `no app is named ${app}; create it with "callboard app create"`);
  if (!supports(metadata.cluster, 'ownedActors'))
    return failed('INVALID_PLUGIN', 'actors can belong to an app only once every node has been upgraded');
  if (!hasTopics || adopt) return ok({ before, after: app });
  const owner = before === undefined ? 'no app' : `app ${before}`;
  return failed(
    'INVALID_PLUGIN',
    `the topics ${groupOfPlugin(plugin)}.* exist, and belong to ${owner}; delete them, or give their data to app ${app} with --adopt, or with adopt: true in the plugins setting`,
  );
}

/** Writing to a missing topic creates it, which needs that right too. */
export function denyActors(metadata: ShardMetadata, security: Authorizer, request: Request<'denyActors'>) {
  const { actors, action, topics, app = ownerOfActors(metadata.documents, actors) } = request;
  if (app === undefined) return [];
  return topics.flatMap((topic): [string, Fault][] => {
    const rights = [onTopic(action, topic)];
    if (action === 'write' && metadata.topic(topic) === undefined) rights.push(onTopic('create', topic));
    const reason = denyIndirect(security, accountOf(app), rights)?.message;
    return reason ? [[topic, fault('TOPIC_DENIED', `the actors ${actors} belong to app ${app}: ${reason}`)]] : [];
  });
}
