/** Publishes messages and reports, in order, how this coordinator routed them. */

import type { PartitionId } from '../../src/model/ids.ts';
import type { NewMessage, PublishOutcome, StoredMessage } from '../../src/model/message.ts';
import type { Denials } from '../batcher/contract.ts';
import type { RoutedOutcome } from './extension.ts';
import type { Routing } from './roles.ts';

type Respond = (outcomes: RoutedOutcome[]) => void;

/** The messages of one turn, which are one request to the batcher. */
interface Publish {
  readonly messages: NewMessage[];
  readonly callers: {
    readonly end: number;
    readonly respond: Respond;
    readonly denials: (() => Denials) | undefined;
  }[];
  /** Earlier notes cannot be about these messages. */
  readonly firstNote: number;
  outcomes: readonly PublishOutcome[] | null;
}

const denialsOf = ({ callers }: Publish): Denials =>
  callers.flatMap(
    ({ end, denials }, at) => denials?.() ?? new Array<null>(end - (callers[at - 1]?.end ?? 0)).fill(null),
  );

/** Bounds the notes that other producers' records cause while a publish is stuck. */
const NOTES_MAX = 100_000;

export class RoutedPublisher {
  readonly #engine: Routing;
  readonly #pending: Publish[] = [];
  #open: Publish | null = null;
  /** A record may be routed before its offset is known here, so unusual results are kept while publishes are pending. */
  readonly #notes = new Map<string, { readonly number: number; readonly rejected: boolean }>();
  #noted = 0;
  /** The number of the last note that did not fit. */
  #overflowedAt = -1;

  constructor(engine: Routing) {
    this.#engine = engine;
  }

  get isWaiting(): boolean {
    return this.#pending.length > 0;
  }

  /** The only pending message is stored and routed. */
  get hasLoneResult(): boolean {
    const publish = this.#pending[0];
    return this.#pending.length === 1 && publish?.messages.length === 1 && this.#resultOf(publish) !== null;
  }

  publish(messages: readonly NewMessage[], respond: Respond, denials?: () => Denials): void {
    this.#open ??= { messages: [], callers: [], firstNote: this.#noted, outcomes: null };
    for (const message of messages) this.#open.messages.push(message);
    this.#open.callers.push({ end: this.#open.messages.length, respond, denials });
  }

  /** Call at the end of a turn. */
  flush(): void {
    const publish = this.#open;
    if (publish === null) return;
    this.#open = null;
    this.#pending.push(publish);
    this.#engine.client.publish(
      publish.messages,
      (outcomes) => {
        publish.outcomes = outcomes;
      },
      { denials: () => denialsOf(publish) },
      true,
    );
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
      let start = 0;
      for (const { end, respond } of publish.callers) {
        respond(outcomes.slice(start, end));
        start = end;
      }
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
    const { client, state, selections } = this.#engine;
    const results: RoutedOutcome[] = [];
    for (const { topic } of messages) {
      const outcome = outcomes[results.length] as PublishOutcome;
      if (!('offset' in outcome)) {
        results.push({ ...outcome, queues: false, rejected: false });
        continue;
      }
      const { partition, offset } = outcome;
      const log = client.topics.get(topic)?.partitions[partition] as PartitionId;
      const routedTo = state.routed.get(log);
      if (routedTo !== undefined && routedTo <= offset) {
        selections.demand(log, offset + 1);
        return null;
      }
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
