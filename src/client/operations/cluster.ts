/** The operations that remove a plugin or a node. */

import type { PluginStatus } from '../../model/components/plugins.ts';
import type { NodeId } from '../../model/ids.ts';
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { countText } from '../../model/operations/impact-text.ts';
import type { MoveStatus } from '../../requests/calls/cluster.ts';
import type { Client } from '../client.ts';
import { noting, type Run, tryImpact, validating } from './operation.ts';

/** `plugins` has the plugin's status on the nodes that still have it. */
export async function removePlugin(
  client: Client,
  name: string,
  run: Run,
): Promise<{ plugins: readonly PluginStatus[]; impact: Impact }> {
  const impact = await tryImpact(run, async (limits) => {
    const plugin = (await client.admin().listPlugins(limits)).find((one) => one.name === name);
    if (plugin === undefined) return NO_IMPACT;
    const { consumes, intercepts } = plugin;
    const notes = [
      intercepts.length > 0 && `Messages for ${intercepts.join(', ')} are then stored without passing through it.`,
      consumes.length > 0 && `It stops consuming ${consumes.join(', ')}. Its offsets, state and dead letters stay.`,
    ];
    return noting(...notes.filter((note) => note !== false));
  });
  const { plugins } = await client.call({ call: 'plugins', action: 'remove', name, ...validating(run) }, run.limits);
  return { plugins, impact };
}

/** Returns once the controller has accepted the removal. */
export async function removeNode(
  client: Client,
  removal: { readonly node: NodeId; readonly replaceWith?: NodeId },
  run: Run,
): Promise<{ moves: readonly MoveStatus[]; impact: Impact }> {
  const impact = await tryImpact(run, async (limits) => {
    const { nodes } = await client.admin().describeCluster(limits);
    const { replicas = 0, leaders = 0 } = nodes.find(({ node }) => node === removal.node) ?? {};
    return noting(
      `Node ${removal.node} hands over ${countText(replicas, 'replica')} and leads ${countText(leaders, 'partition')}. A replica is dropped only after it has been copied.`,
    );
  });
  const change = { kind: 'removeNode', ...removal } as const;
  const { moves } = await client.call({ call: 'changeCluster', change, ...validating(run) }, run.limits);
  return { moves, impact };
}
