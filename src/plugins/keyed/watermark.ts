/**
 * The time up to which all messages for the actors have reached the repartition topic. Alarms wait for it, or else every
 * device would be reported silent after an outage.
 *
 * It notes the ends of all source partitions, and advances to the time of that note once the group's offsets have passed
 * them. That needs no timestamps of producers, and no requests while no alarm is due. The partitions of a node share it.
 */

import type { LedPartition } from '../../../actors/plugins/contract.ts';
import type { PartitionId, PartitionIndex } from '../../model/ids.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { faultOf } from '../broker.ts';
import { denialsOf } from '../owner.ts';
import type { KeyedTools } from './tools.ts';

/** A source without a leader must not hold back the messages of the others for longer. */
const PATIENCE_MS = 100;
const WARNING_MS = 30_000;
const SOURCES_PER_STEP = 500;

interface Note {
  readonly at: number;
  /** Of the partitions that are not known to be forwarded that far. */
  readonly ends: Map<PartitionId, number>;
}

export class Watermark {
  /** On the monotonic clock. */
  at = Number.NEGATIVE_INFINITY;
  /** How many partitions each note reads. */
  sourceCount = 0;
  /** Why the last attempt has not advanced. */
  obstacle: string | undefined;
  readonly #tools: KeyedTools;
  readonly #isSource: (topic: Topic) => boolean;
  #sources: Promise<LedPartition[]> | undefined;
  #note: Note | undefined;
  #polling: Promise<void> | undefined;
  #warnedAt = Number.NEGATIVE_INFINITY;

  constructor(tools: KeyedTools, isSource: (topic: Topic) => boolean) {
    this.#tools = tools;
    this.#isSource = isSource;
  }

  topicsChanged(): void {
    this.#sources = undefined;
  }

  /** Tries to advance. The attempt goes on in the background if it takes long. */
  poll(): Promise<void> {
    this.#polling ??= new Promise((resolve) => {
      const timer = setTimeout(resolve, PATIENCE_MS);
      void this.#advance()
        .catch((error) => {
          this.topicsChanged();
          this.obstacle = faultOf(error).message;
          this.#warn();
        })
        .finally(() => {
          clearTimeout(timer);
          this.#polling = undefined;
          resolve();
        });
    });
    return this.#polling;
  }

  async #advance(): Promise<void> {
    const { clock, broker, name: actors } = this.#tools;
    const now = clock.monotonic();
    this.#sources ??= this.#listSources();
    const all = await this.#sources;
    // A topic that the actors' app may not read would hold back every alarm.
    const denied = await denialsOf(broker, { actors, action: 'read', topics: all.map(({ topic }) => topic.name) });
    const sources = all.filter(({ topic }) => !denied.has(topic.name));
    this.sourceCount = sources.length;
    this.#note ??= { at: now, ends: await this.#endsOf(sources) };
    const { at, ends } = this.#note;
    const behind = await this.#firstBehind(
      sources.filter(({ id }) => ends.has(id)),
      ends,
    );
    this.obstacle = behind && `${behind.topic.name}/${behind.index} is not read up to offset ${ends.get(behind.id)}`;
    if (behind === undefined) [this.at, this.#note] = [at, undefined];
    else if (now - at >= WARNING_MS) this.#warn();
  }

  async #listSources(): Promise<LedPartition[]> {
    return (await this.#tools.broker.topics())
      .filter(this.#isSource)
      .flatMap((topic) => topic.partitions.map((id, index) => ({ id, index: index as PartitionIndex, topic })));
  }

  async #endsOf(sources: readonly LedPartition[]): Promise<Note['ends']> {
    const ends: Note['ends'] = new Map();
    for (let from = 0; from < sources.length; from += SOURCES_PER_STEP)
      await Promise.all(
        sources.slice(from, from + SOURCES_PER_STEP).map(async ({ id }) => {
          const end = await this.#tools.broker.confirmedEnd(id);
          if (end > 0) ends.set(id, end);
        }),
      );
    return ends;
  }

  async #firstBehind(sources: readonly LedPartition[], ends: Note['ends']): Promise<LedPartition | undefined> {
    const { broker, plan } = this.#tools;
    for (let from = 0; from < sources.length; from += SOURCES_PER_STEP) {
      const some = sources.slice(from, from + SOURCES_PER_STEP);
      const places = some.map(({ topic, index }) => ({ topic: topic.id, partition: index }));
      const { parts } = await broker.group({ call: 'committed', group: plan.group, places });
      for (const [index, source] of some.entries()) {
        if ((parts[index]?.offset ?? -1) < (ends.get(source.id) as number)) return source;
        ends.delete(source.id);
      }
    }
    return undefined;
  }

  #warn(): void {
    const { clock, api } = this.#tools;
    if (clock.monotonic() - this.#warnedAt < WARNING_MS) return;
    this.#warnedAt = clock.monotonic();
    api.log.warn(`alarms are waiting for earlier messages: ${this.obstacle}`);
  }
}
