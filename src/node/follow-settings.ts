/** Keeps the main thread's live settings current. */
import { setTimeout } from 'node:timers/promises';
import {
  type MetadataRequest,
  type MetadataResponse,
  metadataCacheAddress,
} from '../../actors/metadata-cache/contract.ts';
import type { System } from '../../runtime/threads/system.ts';
import { id } from '../model/ids.ts';
import { SETTINGS_DOCUMENTS } from '../model/metadata/live-settings.ts';
import type { LiveSettings } from '../settings/live.ts';

const LONG_POLL_MS = 20_000;
const RETRY_MS = 200;

export async function followSettings(live: LiveSettings, system: System, stopping: AbortSignal): Promise<void> {
  const cache = metadataCacheAddress(id(live.current.node), 0);
  const request = { type: 'readDocuments', request: 0, namespace: SETTINGS_DOCUMENTS, waitMs: LONG_POLL_MS } as const;
  for (let knownVersion = 0; !stopping.aborted; ) {
    const response = await system.ask<MetadataResponse, MetadataRequest>(cache, { ...request, knownVersion });
    // A refusal means that the shard is restarting, or that the node has not joined its cluster yet.
    if (response.type !== 'documents') await setTimeout(RETRY_MS, undefined, { ref: false });
    else if (response.version !== knownVersion) {
      knownVersion = response.version;
      live.follow({ version: () => response.version, list: () => [...response.documents] });
    }
  }
}
