/** The `cluster.*` settings, and the node names and id that follow from them. */

import { hostname } from 'node:os';
import { formatHostPort, parseHostPort } from '../base/host-port.ts';
import { stringOfInput } from '../base/text.ts';
import {
  address,
  boolean,
  integer,
  list,
  optionalText,
  type Refuse,
  type SettingsOf,
  secretSetting,
  setting,
  splitList,
  text,
  time,
} from './parsers.ts';

const isNatsUrl = (url: string): boolean => /^(nats|tls):\/\/[^/]/.test(url) && URL.canParse(url);

export const clusterRules = {
  'cluster.join': setting(
    'Names of the initial nodes, in the same order on every node. If empty, the node is standalone.',
    list('host or host:port', (name) => parseHostPort(name) !== undefined),
    '',
  ),
  'cluster.advertised': setting(
    "This node's name, as in cluster.join. If empty, the entry that matches cluster.host or the host name.",
    address,
    '',
  ),
  'cluster.host': setting('Address on which the embedded NATS endpoint listens for other nodes.', text, '127.0.0.1'),
  'cluster.port': setting('First port of the embedded NATS endpoint; each shard uses one.', integer(1, 65_471), 7626),
  'cluster.nats': secretSetting(
    'NATS servers that carry traffic between nodes. If empty, nodes connect directly.',
    list('nats://[user:password@]host:port', isNatsUrl),
  ),
  'cluster.name': setting(
    'Subject prefix that separates clusters which share NATS servers.',
    { allowed: '1 to 64 letters, digits, _ or -', parse: (given) => /^[\w-]{1,64}$/.exec(stringOfInput(given))?.[0] },
    'callboard',
  ),
  'cluster.token': secretSetting('Shared secret that nodes must present to each other.'),
  'cluster.acceptedToken': secretSetting(
    'A second token that other nodes may present while cluster.token is being changed. "none" accepts nodes without a token.',
  ),
  'cluster.tlsCert': setting('PEM certificate file for TLS between nodes or to the NATS servers.', optionalText, ''),
  'cluster.tlsKey': setting('PEM private key file of cluster.tlsCert.', optionalText, ''),
  'cluster.tlsCa': setting(
    'PEM file of the authority that must have signed the certificates of peers.',
    optionalText,
    '',
  ),
  'cluster.rack': setting('Rack or availability zone. Replicas are spread over racks.', optionalText, ''),
  'cluster.autoRebalance': setting('Run `cluster rebalance` after a node has joined.', boolean, false),
  'cluster.heartbeatMs': setting('Heartbeat interval between nodes.', time(10, 60_000), 50),
  'cluster.failureTimeoutMs': setting(
    'A node that is silent for this long is treated as failed.',
    time(100, 600_000),
    1_000,
  ),
} as const;

type ClusterSettings = SettingsOf<typeof clusterRules>;

export const isClustered = (settings: ClusterSettings): boolean => settings['cluster.join'] !== '';
export const usesEmbeddedEndpoint = (settings: ClusterSettings): boolean =>
  isClustered(settings) && settings['cluster.nats'] === '';

/** Undefined if the traffic between nodes uses no certificate file. */
export function clusterTlsOf(settings: ClusterSettings): { cert: string; key: string; ca: string } | undefined {
  const files = { cert: settings['cluster.tlsCert'], key: settings['cluster.tlsKey'], ca: settings['cluster.tlsCa'] };
  return isClustered(settings) && (files.cert || files.ca) ? files : undefined;
}

/** The token that a peer may present instead of `cluster.token`. Empty for a peer that has none. */
export function acceptedTokenOf(settings: ClusterSettings): string {
  const token = settings['cluster.acceptedToken'];
  return token === 'none' ? '' : token || settings['cluster.token'];
}

/** Canonical names. With the embedded endpoint they are addresses and always include the port. */
export function clusterNames(settings: ClusterSettings): { readonly name: string; readonly seeds: string[] } {
  const canonical = (name: string): string => {
    const { host, port = settings['cluster.port'] } = parseHostPort(name) ?? { host: name };
    return (usesEmbeddedEndpoint(settings) ? formatHostPort(host, port) : name).toLowerCase();
  };
  const seeds = splitList(settings['cluster.join']).map(canonical);
  const host = settings['cluster.host'];
  const own = [host, host === '127.0.0.1' ? 'localhost' : host, hostname()].map(canonical);
  const shortName = (name: string): string => name.replace(/\.[^:]*/, '');
  const listed =
    seeds.find((seed) => own.includes(seed)) ??
    seeds.find((seed) => shortName(seed) === shortName(canonical(hostname())));
  const unlisted = host === '0.0.0.0' || host === '::' || !usesEmbeddedEndpoint(settings) ? hostname() : host;
  return { name: canonical(settings['cluster.advertised'] || (listed ?? unlisted)), seeds };
}

/** The node's position in `cluster.join`, counted from 1. An unlisted node comes after the list. */
export function defaultNodeId(settings: ClusterSettings): number {
  const { name, seeds } = clusterNames(settings);
  return [...seeds, name].indexOf(name) + 1;
}

/** @param mayBeOpen the endpoint listens on loopback, or `insecure` is set. */
export function checkCluster(settings: ClusterSettings, mayBeOpen: boolean, refuse: Refuse<ClusterSettings>): void {
  if (!isClustered(settings)) {
    if (settings['cluster.nats'] !== '') refuse('cluster.nats', 'needs cluster.join, the names of the initial nodes');
    return;
  }
  const { seeds } = clusterNames(settings);
  if (new Set(seeds).size < seeds.length) refuse('cluster.join', `names a node twice: ${seeds.join(', ')}`);
  if (settings['cluster.failureTimeoutMs'] < 4 * settings['cluster.heartbeatMs'])
    refuse(
      'cluster.failureTimeoutMs',
      `must be at least four times cluster.heartbeatMs, which is ${settings['cluster.heartbeatMs']}`,
    );
  if ((settings['cluster.tlsCert'] === '') !== (settings['cluster.tlsKey'] === ''))
    refuse('cluster.tlsKey', 'must be set together with cluster.tlsCert');
  if (!usesEmbeddedEndpoint(settings)) return;
  if (settings['cluster.tlsCa'] !== '' && settings['cluster.tlsCert'] === '')
    refuse('cluster.tlsCa', 'needs cluster.tlsCert and cluster.tlsKey');
  if (!mayBeOpen && settings['cluster.acceptedToken'] === 'none')
    refuse('cluster.acceptedToken', 'is "none", so any machine could join. Accept the risk with --insecure');
  if (!mayBeOpen && settings['cluster.token'] === '')
    refuse(
      'cluster.host',
      `${settings['cluster.host']} can be reached from other machines. Set cluster.token, or accept the risk with --insecure`,
    );
}
