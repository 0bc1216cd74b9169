/** Combines the nodes' reports into the status of each connector. */

import { groupBy } from '../../base/collections.ts';
import { isRecord } from '../../base/json.ts';
import {
  type BlockedPartition,
  CONNECTOR_STATES,
  type ConnectorNodeStatus,
  type ConnectorStatus,
  namesOfConnector,
} from '../../model/components/connectors.ts';
import { stalledSinceOf, withStalledState } from '../../model/components/stalls.ts';

export interface ConnectorReport extends Pick<ConnectorStatus, 'name' | 'from' | 'to' | 'deadLetterTopic'> {
  readonly status: ConnectorNodeStatus;
  readonly blocked: readonly BlockedPartition[];
}

export interface NodeReport {
  readonly node: number;
  readonly connectors: readonly ConnectorReport[];
  /** What a reload has refused. */
  readonly refused: readonly string[];
}

const sorted = (_: string, value: unknown): unknown =>
  isRecord(value) ? Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1))) : value;

function mismatchesOf(nodes: readonly ConnectorNodeStatus[], live: readonly number[]): string[] {
  const lacking = live.filter((id) => !nodes.some(({ node }) => node === id));
  const defined = nodes.filter(({ definition }) => definition !== '');
  const variants = groupBy(defined, ({ definition }) => JSON.stringify(JSON.parse(definition), sorted));
  const groups = [...variants.values()].map((same) => `node ${same.map(({ node }) => node).join(', ')}`);
  return [
    ...lacking.map((node) => `node ${node} does not define it, so that node's share of the work waits`),
    ...(groups.length > 1 ? [`its definition differs between ${groups.join(' and ')}`] : []),
  ];
}

function statusOf(reports: readonly ConnectorReport[], live: readonly number[]): ConnectorStatus {
  const { name, from, to, deadLetterTopic } = reports.find(({ to }) => to !== '') ?? (reports[0] as ConnectorReport);
  const nodes = reports.map(({ status }) => withStalledState(status)).sort((one, other) => one.node - other.node);
  const sum = (field: 'lag' | 'rate' | 'written' | 'filtered' | 'deadLetters' | 'missed'): number =>
    nodes.reduce((total, node) => total + (node[field] ?? 0), 0);
  const mismatches = mismatchesOf(nodes, live);
  const states = [...nodes.map(({ state }) => state), ...(mismatches.length > 0 ? ['mismatched'] : [])];
  const { lastError, lastErrorAt } = nodes.reduce((one, other) => (other.lastErrorAt > one.lastErrorAt ? other : one));
  // A source runs on one node.
  const isLagKnown = from.startsWith('topic')
    ? nodes.length >= live.length && nodes.every(({ lag }) => lag !== null)
    : nodes.some(({ lag }) => lag !== null);
  const prefix = (node: number): string => (live.length > 1 ? `node ${node}: ` : '');
  return {
    ...{ name, from, to, group: namesOfConnector(name).group, deadLetterTopic },
    state: CONNECTOR_STATES.find((state) => states.includes(state)) ?? 'starting',
    lag: isLagKnown ? sum('lag') : null,
    ...{ rate: Math.round(10 * sum('rate')) / 10, written: sum('written'), filtered: sum('filtered') },
    ...{ deadLetters: sum('deadLetters'), missed: sum('missed'), lastError, lastErrorAt },
    problems: [...mismatches, ...nodes.flatMap(({ node, problems }) => problems.map((text) => prefix(node) + text))],
    ...stalledSinceOf(nodes.map(({ stalledSince }) => stalledSince)),
    nodes,
  };
}

export function statusesOf(reports: readonly NodeReport[]): ConnectorStatus[] {
  const all = reports.flatMap(({ connectors }) => connectors);
  const live = reports.map(({ node }) => node);
  const byName = groupBy(all, ({ name }) => name);
  return [...byName.keys()].sort().map((name) => statusOf(byName.get(name) ?? [], live));
}
