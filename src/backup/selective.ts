/** What the restores into a running cluster share, with and without consumers. */

import { CallboardError } from '../client/index.ts';
import { id, type PartitionIndex } from '../model/ids.ts';
import type { Dependent } from '../model/operations/dependents.ts';
import type { Effect, Impact } from '../model/operations/impact.ts';
import type { Topic } from '../model/topics/topic.ts';
import type { Contents } from './contents.ts';
import type { Cluster } from './repeats.ts';
import { withoutRetention } from './restore.ts';
import { call, type Run, retrying } from './run.ts';
import type { TopicCopy } from './topic-copy.ts';

export interface TopicChoice {
  /** Names with `*` and `?`, here and in `queues`. */
  readonly topics?: readonly string[] | undefined;
  readonly queues?: readonly string[] | undefined;
  /** The plugins and connectors whose state and positions go back to the backup. */
  readonly plugins?: readonly string[] | undefined;
  /** The new name, in which `*` stands for the old one. */
  readonly as?: string | undefined;
  readonly retention?: boolean | undefined;
  /** False restores only records, even if consumers would handle them again. */
  readonly consumers?: boolean | undefined;
  /** Stops after the checks, and reads no records. */
  readonly dryRun?: boolean | undefined;
}

export interface Restore {
  readonly backup: Contents;
  readonly cluster: Cluster;
  readonly copy: TopicCopy;
  readonly run: Run;
  readonly choice: TopicChoice;
}

export interface Restored {
  readonly restored: readonly string[];
  /** Those of the restored topics that an earlier run has finished. */
  readonly unchanged: readonly string[];
  /** The topics, queues and components that this run changes. */
  readonly subjects: readonly string[];
  readonly bytes: number;
  readonly notes: readonly string[];
  readonly impact: Impact;
}

export const refusal = (message: string): CallboardError => new CallboardError('INVALID_REQUEST', message);

export const namesOf = (all: readonly { readonly name: string }[]): string[] => all.map(({ name }) => name);

export const repeatedFor = ({ unconsumed, ...consumer }: Dependent): Effect => ({
  ...consumer,
  dropped: 0,
  repeated: unconsumed,
});

/** `--no-retention` comes too late for a topic that an earlier run has restored. */
export function checkRetention({ cluster, choice }: Restore, unchanged: readonly Topic[]): void {
  for (const { name } of choice.retention === false ? unchanged : []) {
    const live = cluster.topics.get(name);
    if (live !== undefined && withoutRetention(live) !== live)
      throw refusal(
        `topic ${name} was restored from this backup before, and its retention may have deleted records since; to get them back, delete the topic and repeat the command, or give another name with --as`,
      );
  }
}

/** One offset for each partition of one of the cluster's topics. */
export const offsetsOf = (run: Run, { id: topic, partitions }: Topic, at: 'begin' | 'end'): Promise<number[]> =>
  retrying(run, async () => {
    const asked = partitions.map((_, index) => ({ topic, partition: id<PartitionIndex>(index), at }));
    return (await call(run, { call: 'offsets', parts: asked })).parts.map((part) => {
      if ('fault' in part) throw CallboardError.from(part.fault);
      return part.offset;
    });
  });
