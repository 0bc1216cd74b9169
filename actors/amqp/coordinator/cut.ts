/** How far a coordinator has routed the topics of a virtual host. */
import type { TopicId } from '../../../src/model/ids.ts';

/** The next offset to route in each partition of each topic. Part of the storage format. */
export type Cut = readonly (readonly [TopicId, offsets: readonly number[]])[];

export type RecordPosition = readonly [TopicId, partition: number, offset: number];

/** 0 if the cut does not cover the partition. */
export const offsetIn = (cut: Cut, topic: TopicId, partition: number): number =>
  cut.find(([id]) => id === topic)?.[1][partition] ?? 0;

export const isBelow = ([topic, partition, offset]: RecordPosition, cut: Cut): boolean =>
  offset < offsetIn(cut, topic, partition);

/** The higher of the two offsets for each partition of `cut`. */
export const latestOf = (other: Cut, cut: Cut): Cut =>
  cut.map(([topic, offsets]) => [topic, offsets.map((offset, at) => Math.max(offset, offsetIn(other, topic, at)))]);

export const isSameCut = (a: Cut, b: Cut): boolean =>
  a.length === b.length &&
  a.every(([topic, offsets], at) => {
    const [otherTopic, others] = b[at] as Cut[number];
    return topic === otherTopic && offsets.length === others.length && offsets.every((one, i) => one === others[i]);
  });
