/** The options of the commands that create or alter a topic. */
import type { Command } from 'commander';
import type { TopicSettings } from '../model/topics/topic.ts';
import { collect } from './command.ts';
import { parseCount, parseTopicSettings } from './parse.ts';

export interface TopicOptions {
  readonly partitions?: string;
  readonly replicas?: string;
  readonly minInsyncReplicas?: string;
  readonly set: readonly string[];
}
/** The request fields that `create` and `alter` share. */
export interface TopicChange {
  readonly partitions?: number;
  readonly settings: Partial<TopicSettings>;
}

export const withTopicOptions = (target: Command): Command =>
  target
    .option('--partitions <number>', 'number of partitions')
    .option('--replicas <number>', 'copies of each partition, 1 to 5; by default one per node, up to 3')
    .option('--min-insync-replicas <number>', 'replicas that must store a write with acks=all')
    .option(
      '--set <name=value>',
      'topic setting (repeatable), such as durability=interval, retentionMs=7d or cleanup.policy=compact',
      collect,
      [],
    );

export function topicChangeOf({ partitions, set, replicas, minInsyncReplicas }: TopicOptions): TopicChange {
  const flags = Object.entries({ replicas, minInsyncReplicas }).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${value}`],
  );
  const settings: Partial<TopicSettings> = parseTopicSettings([...set, ...flags]);
  return partitions === undefined
    ? { settings }
    : { settings, partitions: parseCount(partitions, 1, 'number of partitions') };
}
