/** The messages of the `mirrors` actor, and the addresses of the actors that run mirrors. */
import type { Address } from '../../runtime/actor.ts';
import type { Principal } from '../../src/model/access/principal.ts';
import type { Fault } from '../../src/model/faults.ts';
import { id, type PartitionId } from '../../src/model/ids.ts';
import type { MirrorProblem } from '../../src/model/mirror/reports.ts';
import type { RestoredOffsets, RestoredState } from '../../src/model/operations/restored-topics.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';

/** The `mirrors` actor is active on the node that leads this internal partition. */
export const MIRRORS_HOME = id<PartitionId>(1);

export type ConsumersStep =
  | { readonly action: 'offsets'; readonly groups: readonly RestoredOffsets[] }
  | { readonly action: 'adopt'; readonly state: RestoredState };

export type MirrorsRequest =
  /** → `mirrored` or `refused` */
  | {
      readonly type: 'mirror';
      readonly request: number;
      readonly ask: RequestOf<'mirror'>;
      readonly runAs?: Principal | undefined;
    }
  /** Puts the consumers of a backup's topics in place. → `mirrored`, with a `job` if it takes long, or `refused` */
  | { readonly type: 'restore'; readonly request: number; readonly backup: string; readonly step: ConsumersStep }
  /** From a fetcher that has had a new connection for `ageMs`, and waits to use it. → `sourceChecked` or `refused` */
  | { readonly type: 'checkSource'; readonly request: number; readonly mirror: string; readonly ageMs: number }
  /** From a fetcher, repeated for as long as they last. No reply. */
  | { readonly type: 'fetchProblems'; readonly mirror: string; readonly problems: readonly MirrorProblem[] };

export type MirrorsResponse =
  | { readonly type: 'mirrored'; readonly request: number; readonly reply: ReplyOf<'mirror'> }
  | { readonly type: 'refused'; readonly request: number; readonly fault: Fault };

export type CheckResponse =
  | { readonly type: 'sourceChecked'; readonly request: number }
  | (MirrorsResponse & { readonly type: 'refused' });

export const mirrorsAddress = (node: Address['node']): Address<MirrorsRequest> => ({
  node,
  name: 'mirrors',
  incarnation: 0,
});

export const mirrorActors = (shards: number): string[] => [
  'mirrors',
  ...Array.from({ length: shards }, (_, shard) => `mirror-fetcher/${shard}`),
];
