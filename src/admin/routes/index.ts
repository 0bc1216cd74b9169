/** Every group of routes, in the order of the OpenAPI document. */

import type { Api } from '../api.ts';
import { rightsRoutes, userRoutes } from './access.ts';
import { actorRoutes } from './actors.ts';
import { alertRoutes } from './alerts.ts';
import { amqpRoutes } from './amqp.ts';
import { amqpObjectRoutes } from './amqp-objects.ts';
import { appViewRoutes } from './app-views.ts';
import { appRoutes } from './apps.ts';
import { archiveRoutes } from './archive.ts';
import { auditRoutes } from './audit.ts';
import { clientRoutes } from './clients.ts';
import { clusterRoutes } from './cluster.ts';
import { configurationRoutes } from './configuration.ts';
import { connectorRoutes } from './connectors.ts';
import { deadLetterRoutes } from './dead-letters.ts';
import { dependentRoutes } from './dependents.ts';
import { groupRoutes } from './groups.ts';
import { loginRoutes } from './logins.ts';
import { lookupRoutes } from './lookup.ts';
import { messageRoutes } from './messages.ts';
import { mirrorRoutes } from './mirrors.ts';
import { mqttRoutes } from './mqtt.ts';
import { overviewRoutes } from './overview.ts';
import { pluginRoutes } from './plugins.ts';
import { queueMessageRoutes } from './queue-messages.ts';
import { queueRoutes } from './queues.ts';
import { refusalRoutes } from './refusals.ts';
import { repeatRoutes } from './repeats.ts';
import { scheduledRoutes } from './scheduled.ts';
import { schemaRoutes } from './schemas.ts';
import { settingRoutes } from './settings.ts';
import { topicRoutes } from './topics.ts';
import { traceRoutes } from './trace.ts';
import { undoRoutes } from './undo.ts';
import { usageRoutes } from './usage.ts';

export const ROUTES: readonly ((api: Api) => void)[] = [
  overviewRoutes,
  settingRoutes,
  configurationRoutes,
  topicRoutes,
  dependentRoutes,
  messageRoutes,
  lookupRoutes,
  traceRoutes,
  groupRoutes,
  queueRoutes,
  queueMessageRoutes,
  deadLetterRoutes,
  scheduledRoutes,
  repeatRoutes,
  undoRoutes,
  archiveRoutes,
  clientRoutes,
  usageRoutes,
  refusalRoutes,
  mqttRoutes,
  amqpRoutes,
  amqpObjectRoutes,
  clusterRoutes,
  mirrorRoutes,
  alertRoutes,
  connectorRoutes,
  pluginRoutes,
  actorRoutes,
  schemaRoutes,
  loginRoutes,
  appRoutes,
  appViewRoutes,
  userRoutes,
  auditRoutes,
  rightsRoutes,
];
