/** ListConfigResources: lists topics, the broker, and groups with config overrides. */

import { CLUSTER } from '../../../model/access/access.ts';
import { errorFields } from '../acls.ts';
import { resourceTypes } from '../broker-constants.ts';
import { listConfigResources } from '../calls/list-config-resources.ts';
import { hasShareConfigs } from '../config/share-configs.ts';
import { coordinatorErrorOf, errorOf, errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import { liveBrokers } from '../topology.ts';

/** A valid resource type that has no instances here. */
const CLIENT_METRICS = 16;
const KNOWN: readonly number[] = [...Object.values(resourceTypes), CLIENT_METRICS];

export const serveListConfigResources = service(listConfigResources, function* (request, { broker, access }, version) {
  const denied = access.authorize('describeConfigs', CLUSTER);
  if (denied !== null) return { ...errorFields(denied), configResources: [] };
  // Version 0 lists only client metrics subscriptions, and there are none.
  if (version === 0) return { errorCode: errors.NONE, configResources: [] };
  if (!request.resourceTypes.every((type) => KNOWN.includes(type)))
    return { errorCode: errors.UNSUPPORTED_VERSION, configResources: [] };
  const wanted = (type: number): boolean => request.resourceTypes.length === 0 || request.resourceTypes.includes(type);
  const configResources: { resourceName: string; resourceType: number }[] = [];
  if (wanted(resourceTypes.group)) {
    const altered = yield* ask<'alteredGroups'>({ call: 'alteredGroups' });
    if (!altered.ok) return { errorCode: coordinatorErrorOf(altered.fault.code), configResources: [] };
    const queues = yield* ask<'queueDefinitions'>({ call: 'queueDefinitions', unused: true });
    if (!queues.ok) return { errorCode: errorOf(queues.fault.code), configResources: [] };
    const shared = queues.value.definitions.filter(hasShareConfigs).map(({ name }) => name);
    for (const resourceName of new Set([...altered.value.groups, ...shared]))
      configResources.push({ resourceName, resourceType: resourceTypes.group });
  }
  for (const resourceType of [resourceTypes.logger, resourceTypes.node].filter(wanted))
    for (const { nodeId } of liveBrokers(broker)) configResources.push({ resourceName: String(nodeId), resourceType });
  if (wanted(resourceTypes.topic)) {
    const listed = yield* ask<'topics'>({ call: 'topics' });
    if (!listed.ok) return { errorCode: errorOf(listed.fault.code), configResources: [] };
    for (const { name } of listed.value.topics)
      configResources.push({ resourceName: name, resourceType: resourceTypes.topic });
  }
  return { errorCode: errors.NONE, configResources };
});
