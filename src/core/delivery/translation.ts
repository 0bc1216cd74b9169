/**
 * A promoted mirror adopts the state of another cluster, whose records have other ids and offsets. The owner of each kind
 * of record translates it, in a file of this name, and the mirror supplies the mapping.
 */
import type { PartitionId, TopicId } from '../../model/ids.ts';

/** Takes the ids of the other cluster. The result is undefined for something that this cluster does not adopt. */
export interface IdMap {
  topicOf(topic: TopicId): TopicId | undefined;
  logOf(log: PartitionId): PartitionId | undefined;
  /** The end of the partition's copy. Records keep their offsets, but those from this one on are missing. */
  endOf(log: PartitionId): number;
  queueOf(queue: number): number | undefined;
}

const absent = (): undefined => undefined;

/** A translation with this map only checks that the record's type is known. */
export const NO_IDS: IdMap = { topicOf: absent, logOf: absent, endOf: () => 0, queueOf: absent };

/** The other cluster's state cannot be adopted. */
export class TranslationError extends Error {}

/** For the end of an exhaustive switch: a new type does not compile, and a type of a newer release is refused. */
export function unknownRecord(owner: string, record: never): never {
  const type = JSON.stringify((record as { readonly type?: unknown } | null)?.type);
  throw new TranslationError(`the source has an unknown ${owner} record of type ${type}; upgrade this cluster`);
}
