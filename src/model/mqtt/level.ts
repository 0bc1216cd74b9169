/** The MQTT features that wait until every node of a cluster has them. */
import type { SharedMetadata } from '../metadata/shared-metadata.ts';

/** From this feature level on: packed snapshots of retained messages, the relay, and resuming after a failover. */
export const MQTT_LEVEL = 3;

export const allNodesUpgraded = ({ cluster }: SharedMetadata): boolean => cluster.featureLevel >= MQTT_LEVEL;

/** Exists once a snapshot may have packed retained messages. Part of the storage format. */
export const PACKING_DOCUMENT = { namespace: 'formats', key: 'packed-retained' } as const;

export const packsRetained = ({ documents }: SharedMetadata): boolean =>
  documents.get(PACKING_DOCUMENT.namespace, PACKING_DOCUMENT.key) !== undefined;
