/** Publishes messages and reports, in order, how this coordinator routed them. */
import type { PartitionId } from '../../src/model/ids.ts';
import type { NewMessage, PublishOutcome, StoredMessage } from '../../src/model/message.ts';
import type { Engine } from './engine.ts';
import type { RoutedOutcome } from './extension.ts';

interface Publish {
  readonly messages: readonly NewMessage[];
  readonly respond: (outcomes: RoutedOutcome[]) => void;
  /** Earlier notes cannot be about these messages. */
  readonly firstNote: number;
  outcomes: readonly PublishOutcome[] | null;
}

/** Bounds the notes that other producers' records cause while a publish is stuck. */
const NOTES_MAX = 100_000;

export class RoutedPublisher {
  readonly #engine: Engine;
  readonly #pending: Publish[] = [];
  /** A record may be routed before its offset is known here, so unusual results are kept while publishes are pending. */
  readonly #notes = new Map<string, { readonly number: number; readonly rejected: boolean }>();
  #noted = 0;
  /** The number of the last note that did not fit. */
  #overflowedAt = -1;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  publish(messages: readonly NewMessage[], respond: Publish['respond']): void {
    const publish: Publish = { messages, respond, firstNote: this.#noted, outcomes: null };
    this.#pending.push(publish);
    this.#engine.client.publish(messages, (outcomes) => {
      publish.outcomes = outcomes;
    });
  }

  noteUndelivered({ log, logOffset }: StoredMessage, rejected: boolean): void {
    if (this.#pending.length === 0) return;
    if (this.#notes.size >= NOTES_MAX) this.#overflowedAt = this.#noted++;
    else this.#notes.set(`${log}:${logOffset}`, { number: this.#noted++, rejected });
  }

  confirm(): void {
    if (this.#pending.length === 0) return;
    let confirmed = 0;
    for (const publish of this.#pending) {
      const outcomes = this.#resultOf(publish);
      if (outcomes === null) break;
      publish.respond(outcomes);
      confirmed++;
    }
    this.#pending.splice(0, confirmed);
    const needed = this.#pending[0]?.firstNote ?? this.#noted;
    for (const [key, { number }] of this.#notes) {
      if (number >= needed) break;
      this.#notes.delete(key);
    }
  }

  /** Null until all messages are routed. If notes were lost, they count as rejected, which makes publishers retry. */
  #resultOf({ messages, outcomes, firstNote }: Publish): RoutedOutcome[] | null {
    if (outcomes === null) return null;
    const { client, state } = this.#engine;
    const results: RoutedOutcome[] = [];
    for (const [index, { topic }] of messages.entries()) {
      const outcome = outcomes[index] as PublishOutcome;
      if (!('offset' in outcome)) {
        results.push({ ...outcome, queues: false, rejected: false });
        continue;
      }
      const { partition, offset } = outcome;
      const log = client.topics.get(topic)?.partitions[partition] as PartitionId;
      const routedTo = state.routed.get(log);
      if (routedTo !== undefined && routedTo <= offset) return null;
      const note = this.#notes.size === 0 ? undefined : this.#notes.get(`${log}:${offset}`);
      results.push({
        partition,
        offset,
        queues: note?.rejected ?? routedTo !== undefined,
        rejected: note?.rejected ?? this.#overflowedAt >= firstNote,
      });
    }
    return results;
  }
}
