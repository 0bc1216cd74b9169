/** Applies a connector's `where` and `map` to messages. */
import { DEAD_LETTER } from '../model/properties.ts';
import type { ActorContext, ReceivedMessage, ValueDecoder, ValueSchema } from '../plugins/index.ts';
import { isRetained } from '../protocols/mqtt/records.ts';
import { type ConnectorRecord, Refusal } from './kind.ts';
import { Expression, type MapInput } from './map/expression.ts';
import type { Sandbox } from './map/sandbox.ts';

const UNREAD = Symbol('unread');

/** A tombstone, or the empty message that deletes a retained MQTT message. */
const isDeletion = ({ value, headers }: ReceivedMessage): boolean =>
  value === null || (value.length === 0 && isRetained(headers));

class UnchangedRecord implements ConnectorRecord, MapInput {
  readonly message: ReceivedMessage;
  readonly topic: string;
  readonly index = 0;
  readonly #decoder: ValueDecoder;
  #json = 'null';
  #data: unknown = UNREAD;

  constructor(message: ReceivedMessage, topic: string, decoder: ValueDecoder) {
    this.message = message;
    this.topic = topic;
    this.#decoder = decoder;
  }

  get source(): MapInput {
    return this;
  }

  get value(): Buffer | null {
    return this.message.value;
  }

  get schema(): ValueSchema | undefined {
    return this.value === null ? undefined : this.#decoder.schemaOf(this.value);
  }

  data(): unknown {
    if (this.#data !== UNREAD) return this.#data;
    try {
      if (this.value !== null) this.#json = this.#decoder.json(this.value);
      this.#data = JSON.parse(this.#json);
      return this.#data;
    } catch (error) {
      const { message } = error as Error;
      throw new Refusal(error instanceof SyntaxError ? `the value is not JSON: ${message}` : message);
    }
  }

  json(): string {
    this.data();
    return this.#json;
  }

  release(): void {
    this.#json = 'null';
    this.#data = UNREAD;
  }
}

class MappedRecord implements ConnectorRecord {
  readonly source: MapInput;
  readonly message: ReceivedMessage;
  readonly topic: string;
  readonly index: number;
  readonly schema = undefined;
  readonly #json: string;

  constructor(source: MapInput, index: number, json: string) {
    this.source = source;
    this.message = source.message;
    this.topic = source.topic;
    this.index = index;
    this.#json = json;
  }

  get value(): Buffer | null {
    const json = this.#json;
    return json === 'null' ? null : Buffer.from(json[0] === '"' ? (JSON.parse(json) as string) : json);
  }

  data(): unknown {
    return JSON.parse(this.#json);
  }

  json(): string {
    return this.#json;
  }
}

/** The input of an expression that is evaluated for a record: its message, and the record as `$result`. */
export function inputOf(record: ConnectorRecord): MapInput {
  const { source } = record as UnchangedRecord | MappedRecord;
  const { message, topic } = source;
  return { message, topic, json: () => source.json(), data: () => source.data(), result: record };
}

export interface Applied {
  /** How many of the messages were looked at, which is at least one. The rest would take too much time or memory. */
  readonly count: number;
  readonly records: ConnectorRecord[];
  readonly filtered: ReceivedMessage[];
  readonly refused: Map<ReceivedMessage, string>;
}

export interface RuleText {
  readonly where: string | undefined;
  readonly map: string | undefined;
}

export class Rule {
  readonly #where: string | undefined;
  readonly #map: Expression | undefined;
  readonly #sandbox: Sandbox;
  readonly #retryTopic: string;

  static async compile({ where, map }: RuleText, sandbox: Sandbox, retryTopic: string): Promise<Rule> {
    return new Rule(where, map === undefined ? undefined : await Expression.compile(map), sandbox, retryTopic);
  }

  constructor(where: string | undefined, map: Expression | undefined, sandbox: Sandbox, retryTopic: string) {
    this.#where = where;
    this.#map = map;
    this.#sandbox = sandbox;
    this.#retryTopic = retryTopic;
  }

  async apply(given: readonly ReceivedMessage[], context: Pick<ActorContext, 'decoder'>): Promise<Applied> {
    const applied = {
      count: 0,
      records: [] as ConnectorRecord[],
      filtered: [] as ReceivedMessage[],
      refused: new Map(),
    };
    if (given[0] === undefined) return applied;
    // Schemas belong to a topic, so one call takes the messages of one.
    const topic = this.#topicOf(given[0]);
    const other = given.findIndex((message) => this.#topicOf(message) !== topic);
    const messages = other < 0 ? given : given.slice(0, other);
    const decoder = await context.decoder(
      topic,
      messages.map(({ value }) => value),
    );
    const where = this.#where;
    const passed = messages.map((message) =>
      where === undefined || decoder.matches(where, message) ? new UnchangedRecord(message, topic, decoder) : null,
    );
    const inputs = passed.filter((record): record is UnchangedRecord => record !== null && !isDeletion(record.message));
    const outcomes = await this.#map?.evaluate(inputs, this.#sandbox);
    let mapped = 0;
    for (const record of passed) {
      if (record === null) applied.filtered.push(messages[applied.count] as ReceivedMessage);
      else if (outcomes === undefined || isDeletion(record.message)) applied.records.push(record);
      else {
        const outcome = outcomes[mapped++];
        if (outcome === undefined) break;
        if (typeof outcome === 'string') applied.refused.set(record.message, `map: ${outcome}`);
        else if (outcome.length === 0) applied.filtered.push(record.message);
        else for (const [index, json] of outcome.entries()) applied.records.push(new MappedRecord(record, index, json));
      }
      applied.count++;
    }
    return applied;
  }

  #topicOf(message: ReceivedMessage): string {
    return (message.topic === this.#retryTopic && message.header(DEAD_LETTER.topic)) || message.topic;
  }
}
