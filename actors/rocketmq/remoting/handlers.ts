/** The supported request codes. Those that change a broker's or name server's configuration are deliberately absent. */
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import type { Task } from '../../messaging/task.ts';
import * as clients from './clients.ts';
import * as groups from './groups.ts';
import { endTransaction } from './half-messages.ts';
import * as monitoring from './monitoring.ts';
import * as offsets from './offsets.ts';
import type { Exchange, Handler } from './peer.ts';
import { ack, ackBatch, changeInvisibleTime, pop } from './pop.ts';
import { recallMessage, send, sendBack, sendReply } from './produce.ts';
import { pull } from './pull.ts';
import { queryMessages, viewMessage } from './queries.ts';
import { consumeDirectly, consumerStatus } from './questions.ts';
import * as topics from './topics.ts';

/** For small requests that load much data. */
const throttled =
  (handler: (exchange: Exchange) => Task<Outgoing>): Handler =>
  (exchange) =>
    exchange.peer.session.throttled(handler(exchange));

export const HANDLERS: ReadonlyMap<number, Handler> = new Map<number, Handler>([
  [10, send],
  [11, pull],
  [12, throttled(queryMessages)],
  [14, offsets.queryConsumerOffset],
  [15, offsets.updateConsumerOffset],
  [17, topics.updateTopic],
  [21, throttled(topics.allTopicConfigs)],
  [26, monitoring.brokerConfig],
  [28, monitoring.runtimeInfo],
  [29, offsets.searchOffset],
  [30, (exchange) => offsets.queueOffset(exchange, 'end')],
  [31, (exchange) => offsets.queueOffset(exchange, 'begin')],
  [32, offsets.earliestStoreTime],
  [33, throttled(viewMessage)],
  [34, clients.heartbeat],
  [35, clients.unregister],
  [36, throttled(sendBack)],
  [37, endTransaction],
  [38, clients.consumerIds],
  [41, (exchange) => clients.lockQueues(exchange, 'lock')],
  [42, (exchange) => clients.lockQueues(exchange, 'unlock')],
  [46, clients.checkClientConfig],
  [100, topics.brokerOrder],
  [101, topics.brokerOrder],
  // mqadmin deletes a topic's entry in the name server's key-value store, which is always empty here.
  [102, () => ({})],
  [105, topics.route],
  [106, topics.clusterInfo],
  [200, groups.updateGroup],
  [201, throttled(groups.allGroups)],
  [202, throttled(offsets.topicStats)],
  [203, throttled((exchange) => clients.connections(exchange, 'consumer'))],
  [204, throttled((exchange) => clients.connections(exchange, 'producer'))],
  [206, throttled(topics.listTopics)],
  [207, groups.deleteGroup],
  [208, throttled(offsets.consumeStats)],
  [215, topics.deleteTopic],
  [216, topics.deleteTopic],
  [222, throttled(offsets.resetOffsets)],
  [224, throttled(topics.listTopics)],
  [300, throttled(groups.groupsOfTopic)],
  [304, topics.nameServerSystemTopics],
  [305, topics.brokerSystemTopics],
  [307, consumerStatus],
  [309, consumeDirectly],
  [310, send],
  [315, monitoring.brokerStatistics],
  [320, send],
  [324, sendReply],
  [325, sendReply],
  [328, throttled(clients.allProducers)],
  [351, topics.getTopicConfig],
  [352, groups.getGroup],
  [361, pull],
  [370, recallMessage],
  [400, throttled(clients.queryAssignment)],
  [401, groups.setConsumeMode],
  [200_050, pop],
  [200_051, ack],
  [200_053, changeInvisibleTime],
  [200_151, ackBatch],
]);
