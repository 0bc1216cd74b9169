/** The admin server's access to its node. Nothing here checks rights. */

import type { WorkerProcess } from '../../runtime/processes/worker-process.ts';
import type { Client } from '../client/client.ts';
import { CallboardError } from '../client/errors.ts';
import type { Message } from '../client/message.ts';
import type { Principal, ServiceSecurity } from '../model/access/access.ts';
import type { Fault } from '../model/faults.ts';
import type { DocumentWrite, MetadataDocument } from '../model/metadata/documents.ts';
import type { DocumentNamespace } from '../model/metadata/state-kinds.ts';
import type { ArchivePage, ArchiveQuery, RemoteHead } from '../model/topics/remote.ts';
import type { MonitorQuery, MonitorResults } from '../requests/monitoring.ts';
import type { ControlRequest, ReplyOf } from '../requests/request.ts';
import type { SchemaCall, SchemaCallResult } from '../schemas/functions.ts';
import type { Settings } from '../settings/settings.ts';

export type SchemaProcess = WorkerProcess<SchemaCall>;

/** What the node provides. */
export interface AdminHost {
  readonly settings: Settings;
  readonly version: string;
  readonly security: ServiceSecurity;
  readonly logger: { warn(fields: Record<string, unknown>, message: string): void };
  /** Absent without `remote.url`. */
  readonly searchArchive?:
    | ((heads: readonly RemoteHead[], query: ArchiveQuery) => Promise<ArchivePage<Message>>)
    | undefined;
  readonly startSchemaProcess: (
    memoryBytes: number,
    receive: (response: SchemaCallResult) => void,
  ) => Promise<SchemaProcess>;
  /** True on the cluster's controller and on a standalone node. */
  isController(): boolean;
  ask(
    node: number,
    actor: string,
    message: { readonly type: string },
    timeoutMs: number,
  ): Promise<{ readonly type: string }>;
  /** Connects to this node with the principal's rights, or with all rights. */
  connect(principal?: Principal): Promise<Client>;
}

export interface ShardRef {
  readonly node: number;
  readonly shard: number;
}

/** Well below Prometheus's default scrape timeout, so that one failing node does not fail a scrape. */
const MONITOR_MS_MAX = 4_000;

/** A monitor runs large requests one at a time, so those that can wait for other nodes go to monitors of their own. */
const MONITOR_SUFFIXES: Partial<Record<ControlRequest['call'] | MonitorQuery['kind'], string>> = {
  describeCluster: '.cluster',
  groups: '.groups',
  describeGroup: '.groups',
  groupReadings: '.groups',
};

export class Broker {
  readonly host: AdminHost;
  readonly settings: Settings;

  constructor(host: AdminHost) {
    this.host = host;
    this.settings = host.settings;
  }

  /** Sends a request to an actor. @throws CallboardError if it is refused. */
  async ask<Response>(
    actor: string,
    message: { readonly type: string; readonly [field: string]: unknown },
    node = this.settings.node,
    timeoutMs = 30_000,
  ): Promise<Response> {
    const response = await this.host.ask(node, actor, message, timeoutMs);
    if (response.type === 'refused' && 'fault' in response) throw CallboardError.from(response.fault as Fault);
    return response as Response;
  }

  async monitor<Query extends MonitorQuery>(
    query: Query,
    at: Partial<ShardRef> = {},
  ): Promise<MonitorResults[Query['kind']]> {
    const suffix = MONITOR_SUFFIXES[query.kind === 'call' ? query.request.call : query.kind] ?? '';
    type Response = { result: MonitorResults[Query['kind']] };
    return (
      await this.ask<Response>(`monitor/${at.shard ?? 0}${suffix}`, { type: 'monitor', query }, at.node, MONITOR_MS_MAX)
    ).result;
  }

  /** Executes a request without opening a connection. A caller that changes state must check rights and audit it. */
  call<R extends ControlRequest>(request: R, node = this.settings.node): Promise<ReplyOf<R['call']>> {
    return this.monitor({ kind: 'call', request }, { node }) as Promise<ReplyOf<R['call']>>;
  }

  async readDocuments(namespace: DocumentNamespace): Promise<readonly MetadataDocument[]> {
    return (await this.ask<{ documents: MetadataDocument[] }>('metadata-cache/0', { type: 'readDocuments', namespace }))
      .documents;
  }

  /** Returns the version of the written documents. */
  async writeDocuments(namespace: DocumentNamespace, writes: readonly DocumentWrite[]): Promise<number> {
    return (await this.ask<{ version: number }>('catalog', { type: 'writeDocuments', namespace, writes })).version;
  }
}

/** For `catch`: turns a broker's refusal into null, and rethrows anything else. */
export function nullIfRefused(error: unknown): null {
  if (error instanceof CallboardError) return null;
  throw error;
}

const CONCURRENCY = 16;

/** Like `Promise.all(items.map(work))`, with a limit on the requests in flight. */
export async function mapConcurrently<T, R>(items: readonly T[], work: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  const pending = items.entries();
  const worker = async (): Promise<void> => {
    for (const [index, item] of pending) results[index] = await work(item);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
  return results;
}
