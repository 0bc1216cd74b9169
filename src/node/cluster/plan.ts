/** Turns a cluster node's settings and data folder into the plain configuration that its shards receive. */

import { hash, randomInt } from 'node:crypto';
import { hostname } from 'node:os';
import type { ClusterConfig } from '../../../actors/cluster/contract.ts';
import type { DataFolder } from '../../../runtime/disk/data-directory.ts';
import { type Pem, pemOf, tlsOptions } from '../../../runtime/net/tls.ts';
import type { TlsFiles } from '../../../runtime/ports.ts';
import type { NatsTransportOptions } from '../../../runtime/remote/nats-transports.ts';
import type { RemoteOptions } from '../../../runtime/remote/remote-router.ts';
import { parseHostPort } from '../../base/host-port.ts';
import { REPLICA_BYTES } from '../../core/log/partition-memory.ts';
import { FEATURE_LEVEL } from '../../model/features.ts';
import { id } from '../../model/ids.ts';
import { acceptedTokenOf, clusterNames, clusterTlsOf } from '../../settings/cluster.ts';
import { planMemory } from '../../settings/memory.ts';
import { splitList } from '../../settings/parsers.ts';
import type { Settings } from '../../settings/settings.ts';
import { VERSION } from '../../version.ts';
import { ClusterFolder } from './folder.ts';

export interface ClusterPlan {
  readonly config: ClusterConfig;
  readonly transport: NatsTransportOptions & RemoteOptions;
}

/** @param ports the port of each enabled listener, by setting name. */
export function planCluster(
  settings: Settings,
  dataFolder: DataFolder,
  ports: Readonly<Record<string, number | undefined>>,
): { readonly plan: ClusterPlan; readonly folder: ClusterFolder } {
  const { name, seeds } = clusterNames(settings);
  const timing = {
    heartbeatMs: settings['cluster.heartbeatMs'],
    failureTimeoutMs: settings['cluster.failureTimeoutMs'],
  };
  const tlsFiles = clusterTlsOf(settings);
  const transport = {
    ...timing,
    name,
    namespace: settings['cluster.name'],
    servers: splitList(settings['cluster.nats']),
    host: settings['cluster.host'],
    port: settings['cluster.port'],
    credential: credentialOf(settings['cluster.token']),
    acceptedCredential: credentialOf(acceptedTokenOf(settings)),
    tls: tlsFiles ? readTls(tlsFiles) : null,
    tlsFiles,
    incarnationBase: randomInt(2 ** 30),
  };
  const registration = {
    id: id<ClusterConfig['registration']['id']>(settings.node),
    name,
    // A standalone folder's cluster id is random, so it identifies the folder. The first node's becomes the cluster's.
    directory: dataFolder.identity.clusterId,
    shardReplicasMax: Math.floor(planMemory(settings.memory, settings.shards, true).heap.accountBytes / REPLICA_BYTES),
    rack: settings['cluster.rack'],
    version: VERSION,
    featureLevel: FEATURE_LEVEL,
    endpoints: endpointsOf(settings, name, ports),
  };
  const folder = new ClusterFolder(dataFolder, seeds[0] === name);
  const { migrated, hostCrashed, starts } = folder;
  return { plan: { config: { ...timing, registration, seeds, migrated, hostCrashed, starts }, transport }, folder };
}

/** A listener on a wildcard address is advertised under the host of the node's name, unless a setting says otherwise. */
function endpointsOf(
  settings: Readonly<Record<string, unknown>>,
  name: string,
  ports: Readonly<Record<string, number | undefined>>,
): ClusterConfig['registration']['endpoints'] {
  const endpoints: Record<string, { host: string; port: number }> = {};
  for (const [key, port] of Object.entries(ports)) {
    const [section = '', field] = key.split('.');
    if (!port || section === 'cluster' || (field !== 'port' && field !== 'outsidePort')) continue;
    const bound = String(settings[`${section}.host`]);
    const host = bound === '0.0.0.0' || bound === '::' ? (parseHostPort(name)?.host ?? hostname()) : bound;
    const advertised = settings[`${section}.${field === 'port' ? 'advertised' : 'outsideAdvertised'}`] ?? '';
    endpoints[field === 'port' ? section : 'outside'] = { host, port, ...parseHostPort(String(advertised)) };
  }
  return endpoints;
}

const credentialOf = (token: string): string => hash('sha256', `callboard cluster token:${token}`);

function readTls(files: TlsFiles): Pem {
  try {
    return pemOf(tlsOptions(files));
  } catch (error) {
    const keys = 'cluster.tlsCert, cluster.tlsKey and cluster.tlsCa';
    throw new Error(`${keys} must be readable, matching PEM files: ${(error as Error).message}`, { cause: error });
  }
}
