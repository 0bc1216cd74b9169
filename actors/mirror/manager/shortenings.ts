/**
 * Follows the shortened retentions that the source can still undo. Meanwhile a copy only hides the records before the
 * source's start, so that its own start can go back too.
 */
import type { TopicId } from '../../../src/model/ids.ts';
import type { Mirror } from '../../../src/model/mirror/documents.ts';
import type { TopicFacts } from '../../../src/model/mirror/state.ts';
import { shorteningsOf } from '../../../src/model/operations/shortened-retention.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import type { MirrorHost } from '../host.ts';

export class Shortenings {
  readonly #host: MirrorHost;
  /** By copy, the ids that the source has listed in the latest round, and in the one before. */
  #latest = new Map<TopicId, readonly string[]>();
  #previous = new Map<TopicId, readonly string[]>();

  constructor(host: MirrorHost) {
    this.#host = host;
  }

  /** Set once a round has found that the source shows no facts, and so keeps nothing that a copy could know of. */
  isBlind = false;

  beginRound(): void {
    this.isBlind = false;
    this.#previous = this.#latest;
    this.#latest = new Map();
  }

  /** Whether this round has learned what the source keeps. Otherwise the source's start may be one that goes back. */
  isKnown({ id, origin }: Topic): boolean {
    return origin === undefined || this.isBlind || this.#latest.has(id);
  }

  isKeeping(copy: Topic): boolean {
    return shorteningsOf(this.#host.metadata.documents, copy).length > 0;
  }

  /** A shortening that the copy lists already gets no second entry, if this cluster has given the first one up. */
  *adopt(mirror: Mirror, { shortened = [], undoable = [] }: TopicFacts, copy: Topic): Task {
    for (const facts of undoable) {
      const shortening = shortened.find(({ undo }) => undo === facts.id);
      if (shortening === undefined || copy.shortened?.some(({ undo }) => undo === facts.id)) continue;
      const { id, action, subject, at, messages, bytes } = facts;
      const entry = { kind: 'retention', id, action, subject, at, messages, bytes, dropped: [] } as const;
      yield* this.#host.changeTopic({ action: 'keep', topic: copy.id, mirror: mirror.id, shortening, entry });
    }
    this.#latest.set(
      copy.id,
      undoable.map(({ id }) => id),
    );
  }

  /**
   * A shortening ends here one round after it has at the source, whose leaders may learn of an undo a moment later than
   * the node that has reported it.
   * @param sourceStarts by partition, read in this round.
   * @param raised the starts that are due here.
   */
  *follow(
    mirror: Mirror,
    copy: Topic,
    sourceStarts: readonly (number | undefined)[],
    raised: ReadonlyMap<number, number>,
  ): Task {
    const { id, partitions, hiddenBefore = [], shortened = [] } = copy;
    const starts = partitions.map((log, at) =>
      Math.min(raised.get(log) ?? hiddenBefore[at] ?? 0, sourceStarts[at] ?? Infinity),
    );
    const isComplete = partitions.every((_, at) => sourceStarts[at] !== undefined);
    const hasEnded = (undo: string): boolean =>
      [this.#latest, this.#previous].every((ids) => ids.get(id)?.includes(undo) === false);
    const ended = isComplete ? shortened.map(({ undo }) => undo).filter(hasEnded) : [];
    if (ended.length > 0 || starts.some((start, at) => start !== (hiddenBefore[at] ?? 0)))
      yield* this.#host.changeTopic({ action: 'hide', topic: id, mirror: mirror.id, starts, ended });
  }
}
