/** Decides which messages pass a connector's `where`. */
import { propertiesOf } from '../filter/filter.ts';
import { type Parsed, parseCondition } from '../filter/parser.ts';
import type { ValueDecoder } from '../plugins/index.ts';
import { type ConnectorRecord, Refusal } from './kind.ts';

function dataOf(record: ConnectorRecord): unknown {
  try {
    return record.data();
  } catch (error) {
    if (error instanceof Refusal) return undefined;
    throw error;
  }
}

export class Where {
  readonly #text: string;
  readonly #parsed: Parsed;

  constructor(text: string) {
    this.#text = text;
    this.#parsed = parseCondition(text);
  }

  /** Returns null for a value that has no fields, such as plain text, and a Refusal if its fields cannot be read. */
  test(record: ConnectorRecord, decoder: ValueDecoder): boolean | null | Refusal {
    let problem: string | undefined;
    const matches = decoder.matches(this.#text, record.message, (reason) => {
      problem = reason;
    });
    if (problem === undefined || record.isDeletion) return matches;
    const hasFields = record.layout !== undefined || record.value?.[0] === 0 || dataOf(record) !== undefined;
    return matches || (hasFields ? new Refusal(`where: the value cannot be read: ${problem}`) : null);
  }

  /** A deletion lacks the fields of the version that it deletes, and often its headers. Only those that it has count. */
  admitsDeletion({ message }: ConnectorRecord): boolean {
    return this.#parsed.condition(Object.assign(propertiesOf(message.headers), { isPartial: true })) !== false;
  }

  /** For a dropped message: says if the filter names a header where it probably means a field or a text. */
  hintFor(record: ConnectorRecord): string | undefined {
    const header = propertiesOf(record.message.headers);
    for (const [name, looksLikeText] of this.#parsed.headers) {
      if (header(name) !== null) continue;
      const problem = `where reads ${name} as the name of a header, which the message lacks`;
      if (looksLikeText) return `${problem}; for the text, write '${name}' in single quotes`;
      if (Object.hasOwn(Object(dataOf(record)), name.split('.')[0] as string))
        return `${problem}; for the field, write $.${name}`;
    }
    return undefined;
  }
}
