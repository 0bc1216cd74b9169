/**
 * Gives a plugin new code or options on all live nodes, or on none. One node coordinates:
 *
 * 1. `prepare`: each node loads the module in a second process. All must report the same digest.
 * 2. `try`: each node stops the old code and runs the new `start`. Calls wait, and no consumer runs.
 * 3. The coordinator writes the change to the metadata, which commits it. A node that misses the next step follows that.
 * 4. `commit` lets the new code work. After any failure, `abort` starts the old code again, from the node's memory.
 */
import type { ManageCall, PluginChange } from '../../../actors/plugins/contract.ts';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { CallboardError } from '../../client/errors.ts';
import type { PluginStatus } from '../../model/components/plugins.ts';
import type { NodeId } from '../../model/ids.ts';
import { type Broker, faultOf } from '../broker.ts';
import type { Manifest } from '../worker-protocol.ts';
import type { PluginList } from './plugin-list.ts';

export type Step = Omit<ManageCall, 'kind' | 'local'>;

interface Prepared {
  readonly node: NodeId;
  readonly manifest: Manifest;
}

export interface ChangePlan {
  /** False if the code is only checked, as for a disabled plugin. */
  readonly starts: boolean;
  /** Stores the change. Returns the version of the added plugins that has it, or 0. */
  commit(): Promise<number>;
}

export const invalid = (message: string): CallboardError => new CallboardError('INVALID_PLUGIN', message);

/** Gives an error that several nodes have reported only once. */
export function joinErrors(messages: readonly string[]): string {
  const nodesOf = new Map<string, string[]>();
  for (const message of messages) {
    const [, node, text = message] = /^node (\d+): (.*)/s.exec(message) ?? [];
    nodesOf.set(text, (nodesOf.get(text) ?? []).concat(node ?? []));
  }
  return [...nodesOf]
    .map(([text, nodes]) =>
      nodes.length === 0 ? text : `node${nodes.length > 1 ? 's' : ''} ${nodes.join(', ')}: ${text}`,
    )
    .join('; ');
}

/** @throws with the errors of all nodes that fail. */
export async function askNodes<T>(broker: Broker, nodes: readonly NodeId[], step: Step): Promise<T[]> {
  const request = { type: 'pluginCall', call: { kind: 'manage', ...step, local: true } } as const;
  const results = await Promise.allSettled(nodes.map((node) => broker.gateway<T[]>(request, node)));
  const faults = results.flatMap((result) => (result.status === 'rejected' ? faultOf(result.reason) : []));
  if (faults[0]) throw CallboardError.from({ ...faults[0], message: joinErrors(faults.map(({ message }) => message)) });
  return results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
}

function commonManifest(prepared: readonly Prepared[]): Manifest {
  const versionOf = ({ manifest }: Prepared): string => `${manifest.name} ${manifest.digest}`;
  if (prepared[0] === undefined) throw invalid('no live node has the plugin');
  if (new Set(prepared.map(versionOf)).size === 1) return prepared[0].manifest;
  const versions = prepared.map((one) => `node ${one.node} has ${versionOf(one)}`).join(', ');
  throw invalid(`the code differs between the nodes, so none was changed: ${versions}`);
}

/** @param subject the name of a plugin, or a file with options. */
export async function changeEverywhere(
  broker: Broker,
  subject: Pick<Step, 'name' | 'file' | 'options' | 'app'>,
  planOf: (manifest: Manifest, id: number) => Promise<ChangePlan>,
): Promise<PluginStatus[]> {
  const change = { id: brokerNow(), coordinator: broker.node };
  let nodes = await broker.gateway<NodeId[]>({ type: 'liveNodes' });
  let committed: { name: string; version: number };
  try {
    const prepared = await askNodes<Prepared>(broker, nodes, { ...subject, action: 'prepare', change });
    nodes = prepared.map(({ node }) => node);
    const manifest = commonManifest(prepared);
    const { name } = manifest;
    const plan = await planOf(manifest, change.id);
    if (plan.starts) await askNodes(broker, nodes, { action: 'try', name, change });
    committed = { name, version: await plan.commit() };
  } catch (error) {
    await Promise.allSettled([askNodes(broker, nodes, { action: 'abort', name: '', change })]);
    throw error;
  }
  return askNodes(broker, nodes, { action: 'commit', ...committed, change });
}

/** This node's part of a step. */
export async function takeStep(pluginList: PluginList, step: Step, change: PluginChange): Promise<unknown[]> {
  const { action, name, file, options = '{}', app, version = 0 } = step;
  if (action === 'prepare') {
    const subject =
      file === undefined ? pluginList.named(name) : pluginList.sourceOf(file, JSON.parse(options), true, { app });
    return subject ? [{ node: pluginList.broker.node, manifest: await pluginList.prepare(change, subject) }] : [];
  }
  const trial = pluginList.trial?.id === change.id ? pluginList.trial : undefined;
  if (action === 'try') {
    if (trial === undefined) throw new Error('the node has restarted, or another change has begun');
    await trial.start();
    return [];
  }
  trial?.decide(action === 'commit');
  await pluginList.reach(version);
  const plugin = pluginList.named(name) ?? trial?.plugin;
  await plugin?.settled();
  return plugin ? [plugin.status] : [];
}
