/** The table of native protocol calls. */

import type { NativeCallName } from '../../requests/request.ts';
import type { Call } from './call.ts';
import { accessCalls } from './calls/access.ts';
import { alterTopic } from './calls/alter-topic.ts';
import { amqp } from './calls/amqp.ts';
import { backupCalls } from './calls/backups.ts';
import { clusterCalls } from './calls/cluster.ts';
import { commit } from './calls/commit.ts';
import { committed } from './calls/committed.ts';
import { connectors } from './calls/connectors.ts';
import { createTopic } from './calls/create-topic.ts';
import { deleteGroup } from './calls/delete-group.ts';
import { deleteTopic } from './calls/delete-topic.ts';
import { dependentsCalls } from './calls/dependents.ts';
import { describeGroup } from './calls/describe-group.ts';
import { describeTopic } from './calls/describe-topic.ts';
import { fetch } from './calls/fetch.ts';
import { findMessages } from './calls/find-messages.ts';
import { groups } from './calls/groups.ts';
import { halfMessageCalls } from './calls/half-messages.ts';
import { heartbeat } from './calls/heartbeat.ts';
import { mirror } from './calls/mirror.ts';
import { mqttCalls } from './calls/mqtt.ts';
import { node } from './calls/node.ts';
import { offsets } from './calls/offsets.ts';
import { checkActors, plugins } from './calls/plugins.ts';
import { produce } from './calls/produce.ts';
import { producer } from './calls/producer.ts';
import { queueMessageCalls } from './calls/queue-messages.ts';
import { queueCalls } from './calls/queues.ts';
import { repeatCalls } from './calls/repeats.ts';
import { resetGroup } from './calls/reset-group.ts';
import { resolve } from './calls/resolve.ts';
import { schedulingCalls } from './calls/scheduling.ts';
import { settingsCalls } from './calls/settings.ts';
import { topics } from './calls/topics.ts';
import { transactionCalls } from './calls/transactions.ts';
import { undoCalls } from './calls/undo.ts';

export const calls: { readonly [C in NativeCallName]: Call<C> } = {
  ...accessCalls,
  amqp,
  ...backupCalls,
  ...mqttCalls,
  produce,
  fetch,
  offsets,
  resolve,
  topics,
  createTopic,
  alterTopic,
  deleteTopic,
  describeTopic,
  ...dependentsCalls,
  ...undoCalls,
  producer,
  heartbeat,
  commit,
  committed,
  groups,
  describeGroup,
  resetGroup,
  deleteGroup,
  ...queueCalls,
  ...queueMessageCalls,
  ...transactionCalls,
  ...schedulingCalls,
  ...repeatCalls,
  ...halfMessageCalls,
  findMessages,
  mirror,
  node,
  connectors,
  plugins,
  checkActors,
  ...settingsCalls,
  ...clusterCalls,
};

const byKind: ReadonlyMap<number, NativeCallName> = new Map(
  (Object.keys(calls) as NativeCallName[]).map((name) => [calls[name].kind, name]),
);

/** Returns the call name for a frame kind, or undefined if the kind is unknown. */
export function callOfKind(kind: number): NativeCallName | undefined {
  return byKind.get(kind);
}
