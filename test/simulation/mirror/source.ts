/** The node that the simulated cluster mirrors, which has no faults, and the commands of that mirror. */
import { kafkaSessionFactory } from '../../../actors/listener/kafka.ts';
import type { NodeInit } from '../../../actors/node.ts';
import { PeerNetwork } from '../../../runtime/simulated/peer-network.ts';
import type { MirrorResults } from '../../../src/model/mirror/reports.ts';
import type { MirrorAction, MirrorOptions } from '../../../src/model/mirror/spec.ts';
import { LAZY_KINDS } from '../../../src/node/actor-loaders.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import type { Run } from '../cluster/run.ts';
import { KAFKA_PORT } from '../transactions/client.ts';

// A simulation cannot wait for an import.
await Promise.all([LAZY_KINDS.mirrors.load?.(), LAZY_KINDS.mirrorFetcher.load?.()]);

export const SOURCE = 'source';
export const FROM = [`${SOURCE}:${KAFKA_PORT}`];

export function startSource(
  { cluster }: Run,
  adjustInit = (init: NodeInit): NodeInit => init,
  name = SOURCE,
): SimulatedNode {
  const { world, violate } = cluster;
  const network = new PeerNetwork(world.clock, world.random.fork());
  const node = new SimulatedNode(name, {
    ...{ world, violate, adjustInit, settings: {} },
    membership: cluster.standalone ? null : { network, seeds: [name], rack: '' },
    listeners: [{ name: 'kafka', port: KAFKA_PORT, setup: () => kafkaSessionFactory }],
  });
  cluster.start(node);
  return node;
}

export function* mirrorCommand<A extends MirrorAction>(
  run: Run,
  action: A,
  options: MirrorOptions[A],
  afterFailure?: () => Task,
): Task<MirrorResults[A]> {
  const { cluster } = run;
  const client = cluster.client(action);
  const first = { call: 'mirror', action, name: 'old', options: JSON.stringify(options) } as const;
  for (let job: string | undefined; ; ) {
    const [reply] = yield* cluster.pipeline(client, [job ? { ...first, action: 'wait', job } : first]);
    if (reply?.result !== undefined) return JSON.parse(reply.result);
    job = reply?.job;
    if (reply) cluster.trace(`mirror ${action}: ${reply.progress}`);
    if (!reply) yield* cluster.reconnect(client);
    if (!reply && afterFailure) yield* afterFailure();
    // A creation that has failed may have stored the mirror, and would then be refused for ever.
    if (!reply && action === 'create' && (yield* mirrorCommand(run, 'list', {})).length > 0)
      return (yield* mirrorCommand(run, 'status', {})) as MirrorResults[A];
  }
}
