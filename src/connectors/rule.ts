/** Applies a connector's `where`, `map` and `tombstoneKey` to messages. */
import { OMITTED_HEADER } from '../model/topics/derived-topics.ts';
import type { ActorContext, ReceivedMessage, ValueDecoder } from '../plugins/index.ts';
import { DEAD_LETTER } from '../records/properties.ts';
import { type ConnectorRecord, Refusal } from './kind.ts';
import { Expression } from './map/expression.ts';
import type { Sandbox } from './map/sandbox.ts';
import { keyInputOf, MappedRecord, RedrivenMessage, retractionOf, UnchangedRecord } from './record.ts';
import { Where } from './where.ts';

/** This many dropped messages are checked for a mistake in `where`. */
const HINT_CHECKS_MAX = 100;

export interface Applied {
  /** How many of the messages were looked at, which is at least one. The rest would take too much time or memory. */
  readonly count: number;
  readonly records: ConnectorRecord[];
  /** Includes the messages that have a retraction among the records. */
  readonly filtered: ReceivedMessage[];
  readonly refused: Map<ReceivedMessage, string>;
  /** The refused messages as records. */
  readonly unmapped: ConnectorRecord[];
}

export interface RuleText {
  readonly where: string | undefined;
  readonly map: string | undefined;
  readonly tombstoneKey?: string | undefined;
}

/**
 * `none`: the target deletes nothing, so `where` treats a deletion like any message. `passed`: deletions pass.
 * `retracted`: also, a dropped version of a key becomes a deletion, because the target may have an earlier one.
 */
export type Deletions = 'none' | 'passed' | 'retracted';

type RuleContext = Pick<ActorContext, 'decoder'> & { readonly log: Pick<ActorContext['log'], 'warn'> };

interface Parts {
  readonly where: Where | undefined;
  readonly map: Expression | undefined;
  readonly tombstoneKey: Expression | undefined;
}

/** What has become of a message so far: its records, or why it is refused. */
interface Entry {
  readonly source: UnchangedRecord;
  outcome: ConnectorRecord[] | string;
}

const droppedOf = (source: ConnectorRecord, deletions: Deletions): ConnectorRecord[] =>
  deletions === 'retracted' && source.message.key !== null ? [retractionOf(source)] : [];

export class Rule {
  readonly #parts: Parts;
  readonly #sandbox: Sandbox;
  readonly #retryTopic: string;
  #hintChecksLeft = HINT_CHECKS_MAX;

  static async compile({ where, map, tombstoneKey }: RuleText, sandbox: Sandbox, retryTopic: string): Promise<Rule> {
    const parts = {
      where: where ? new Where(where) : undefined,
      map: map === undefined ? undefined : await Expression.compile(map),
      tombstoneKey:
        tombstoneKey === undefined
          ? undefined
          : await Expression.compile(tombstoneKey, {
              isKey: true,
              takesAnyValue: /\$key(Integer|Base64)/.test(tombstoneKey),
            }),
    };
    return new Rule(parts, sandbox, retryTopic);
  }

  constructor(parts: Parts, sandbox: Sandbox, retryTopic: string) {
    this.#parts = parts;
    this.#sandbox = sandbox;
    this.#retryTopic = retryTopic;
  }

  async apply(
    given: readonly ReceivedMessage[],
    context: RuleContext,
    deletions: Deletions = 'passed',
  ): Promise<Applied> {
    const entries = await this.#filter(given, context, deletions);
    await this.#mapValues(entries, deletions);
    await this.#mapKeys(entries);
    const applied: Applied = { count: entries.length, records: [], filtered: [], refused: new Map(), unmapped: [] };
    for (const { source, outcome } of entries)
      if (typeof outcome === 'string') {
        applied.refused.set(source.message, outcome);
        applied.unmapped.push(source);
      } else {
        if (outcome[0]?.isRetraction !== false) applied.filtered.push(source.message);
        for (const record of outcome) applied.records.push(record);
      }
    return applied;
  }

  /** The messages of one topic as records, without the rule. */
  static async read(messages: readonly ReceivedMessage[], context: RuleContext): Promise<ConnectorRecord[]> {
    const decoder = await context.decoder(messages[0]?.topic ?? '', []);
    return messages.map((message) => new UnchangedRecord(message, message.topic, decoder));
  }

  async #filter(given: readonly ReceivedMessage[], context: RuleContext, deletions: Deletions): Promise<Entry[]> {
    if (given[0] === undefined) return [];
    // Schemas belong to a topic, so one call takes the messages of one.
    const topic = this.#topicOf(given[0]);
    const other = given.findIndex((message) => this.#topicOf(message) !== topic);
    const messages = other < 0 ? given : given.slice(0, other);
    const decoder = await context.decoder(
      topic,
      messages.map(({ value }) => value).concat(messages.map(({ key }) => key)),
    );
    return messages.map((message) => {
      const source = new UnchangedRecord(
        message.topic === topic ? message : new RedrivenMessage(message),
        topic,
        decoder,
      );
      return { source, outcome: this.#test(source, decoder, context, deletions) };
    });
  }

  #test(source: UnchangedRecord, decoder: ValueDecoder, { log }: RuleContext, deletions: Deletions): Entry['outcome'] {
    const { where } = this.#parts;
    const omission = source.message instanceof RedrivenMessage && source.message.header(OMITTED_HEADER);
    if (omission) return omission;
    if (where === undefined) return [source];
    if (source.isDeletion && deletions !== 'none' && source.message.key !== null)
      return where.admitsDeletion(source) ? [source] : droppedOf(source, deletions);
    const verdict = where.test(source, decoder);
    if (verdict instanceof Refusal) return verdict.message;
    if (verdict !== false) return verdict ? [source] : [];
    const hint = this.#hintChecksLeft-- > 0 ? where.hintFor(source) : undefined;
    if (hint !== undefined) {
      this.#hintChecksLeft = 0;
      log.warn(hint);
    }
    return droppedOf(source, deletions);
  }

  /** Removes the entries for which there is no time. */
  async #mapValues(entries: Entry[], deletions: Deletions): Promise<void> {
    const { map } = this.#parts;
    if (map === undefined) return;
    const passed = entries.filter(({ source, outcome }) => outcome[0] === source && !source.isDeletion);
    const outcomes = await map.evaluate(
      passed.map(({ source }) => source),
      this.#sandbox,
    );
    outcomes.forEach((outcome, at) => {
      const entry = passed[at] as Entry;
      if (typeof outcome === 'string') entry.outcome = `map: ${outcome}`;
      else if (outcome.length === 0) entry.outcome = droppedOf(entry.source, deletions);
      else entry.outcome = outcome.map((json, index) => new MappedRecord(entry.source, index, json, map));
    });
    if (outcomes.length < passed.length) entries.length = entries.indexOf(passed[outcomes.length] as Entry);
  }

  async #mapKeys(entries: Entry[]): Promise<void> {
    const { tombstoneKey } = this.#parts;
    if (tombstoneKey === undefined) return;
    const deleting = entries.filter(
      ({ outcome }) => typeof outcome !== 'string' && outcome.some((one) => one.isDeletion),
    );
    const outcomes = await tombstoneKey.evaluate(
      deleting.map(({ source }) => keyInputOf(source)),
      this.#sandbox,
    );
    outcomes.forEach((outcome, at) => {
      const entry = deleting[at] as Entry;
      const [json = 'null'] = outcome;
      const mappedKey = { json, layout: tombstoneKey.layoutOf(entry.source.keyLayout) };
      if (typeof outcome === 'string') entry.outcome = `tombstoneKey: ${outcome}`;
      else if (outcome.length > 1 || json === 'null')
        entry.outcome = `tombstoneKey: it has ${outcome.length > 1 ? 'several results' : 'no result'}; expected one`;
      else
        entry.outcome = (entry.outcome as ConnectorRecord[]).map((record) =>
          record.isDeletion
            ? Object.assign(record === entry.source ? new MappedRecord(record) : record, { mappedKey })
            : record,
        );
    });
    if (outcomes.length < deleting.length) entries.length = entries.indexOf(deleting[outcomes.length] as Entry);
  }

  #topicOf(message: ReceivedMessage): string {
    return (message.topic === this.#retryTopic && message.header(DEAD_LETTER.topic)) || message.topic;
  }
}
