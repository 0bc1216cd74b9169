/**
 * Copies records from the sources of all mirrors into the partitions that its shard leads. Kind `mirror-fetcher`, keyed
 * by shard, and kept running by the starter once the cluster has a mirror.
 * Lives on: every shard. View: the shard's metadata.
 */
import type { ActorFactory } from '../../runtime/actor.ts';
import { holdOf, mirrorsOf } from '../../src/model/mirror/documents.ts';
import { Copier } from './fetcher/copier.ts';
import { MirrorHost, type MirrorInit, type MirrorTools } from './host.ts';

export const mirrorFetcherWith =
  <Init extends MirrorInit>(toolsOf: (init: Init) => MirrorTools): ActorFactory<Init> =>
  (context, _key, init) => {
    /** By the mirror's definition, so that any change of it starts a new copier. */
    const copiers = new Map<string, Copier>();
    const host: MirrorHost = new MirrorHost(context, init, toolsOf(init), () => {
      const { documents } = host.metadata;
      const copying = mirrorsOf(documents).filter(({ id, state }) => state === 'copying' && !holdOf(documents, id));
      const wanted = new Map(copying.map((mirror) => [JSON.stringify(mirror), mirror]));
      for (const [definition, copier] of copiers)
        if (!wanted.has(definition) && copiers.delete(definition)) copier.close();
      for (const [definition, mirror] of wanted) {
        const copier = copiers.get(definition) ?? new Copier(host, mirror);
        copiers.set(definition, copier);
        copier.reconcile();
      }
    });
    return {
      receive: (message) => host.receive(message),
      afterTurn: () => host.afterTurn(),
      inspect: () => ({ mirrors: [...copiers.values()].map(({ mirror }) => mirror.name) }),
    };
  };
