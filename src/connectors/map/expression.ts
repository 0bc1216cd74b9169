/** A JSONata expression, evaluated directly where that is possible and in the sandbox otherwise. */
import type { ReceivedMessage } from '../../plugins/index.ts';
import { Refusal } from '../kind.ts';
import { compileDirect, type Direct, UNUSUAL } from './direct.ts';
import { findUnknownFunction } from './functions.ts';
import { type Originals, replaceInexact, restoreInexact } from './numbers.ts';
import { type Outcome, RESULT_CHARS_MAX, type Sandbox, type SandboxInput } from './sandbox.ts';

export const EXPRESSION_CHARS_MAX = 16_384;
/** One call stops after this much output or time, which bounds the memory and the duration of a write. */
const CALL_CHARS_MAX = 8_000_000;
const CALL_MS_MAX = 2_000;
const SANDBOX_INPUTS_MAX = 500;
const SANDBOX_CHARS_MAX = 1_000_000;

export interface MapInput {
  readonly message: ReceivedMessage;
  readonly topic: string;
  /** @throws Refusal if the value is not JSON. */
  json(): string;
  data(): unknown;
  /** Drops the parsed value, so that it does not survive a garbage collection for the rest of the batch. */
  release?(): void;
  /** For `$result`. */
  readonly result?: Pick<MapInput, 'json'>;
}

const VARIABLES: Readonly<Record<string, (input: MapInput) => unknown>> = {
  topic: ({ topic }) => topic,
  partition: ({ message }) => message.partition,
  offset: ({ message }) => message.offset,
  timestamp: ({ message }) => message.timestamp,
  key: ({ message }) => message.key?.toString(),
  headers: ({ message }) =>
    Object.fromEntries(message.headers.map(({ key, value }) => [key, value?.toString() ?? null])),
  text: ({ message }) => message.value?.toString(),
  base64: ({ message }) => message.value?.toString('base64'),
};

interface Prepared {
  readonly input: SandboxInput;
  readonly originals: Originals | undefined;
}

export class Expression {
  readonly #text: string;
  readonly #direct: Direct | undefined;
  /** Those that the expression names. */
  readonly #variables: readonly string[];
  readonly #readsResult: boolean;
  /** The value need not be JSON. */
  readonly #takesAnyValue: boolean;

  /** @throws SyntaxError with the position. */
  static async compile(text: string, takesAnyValue = false): Promise<Expression> {
    const { default: jsonata } = await import('jsonata');
    if (text.length > EXPRESSION_CHARS_MAX)
      throw new SyntaxError(`it has ${text.length} characters; the limit is ${EXPRESSION_CHARS_MAX}`);
    try {
      return new Expression(text, compileDirect(jsonata(text).ast(), Object.keys(VARIABLES)), takesAnyValue);
    } catch (error) {
      const { message, position } = error as { message: string; position?: number };
      throw new SyntaxError(`${message}${position === undefined ? '' : ` at position ${position}`}`);
    }
  }

  /** Returns why a definition may not have this expression. */
  static async problemOf(text: string): Promise<string | undefined> {
    const compiled = await Expression.compile(text).catch((error: Error) => error);
    if (compiled instanceof Error) return `not JSONata: ${compiled.message}`;
    const unknown = await findUnknownFunction((await import('jsonata')).default, text);
    return unknown && `JSONata has no function $${unknown}`;
  }

  constructor(text: string, direct: Direct | undefined, takesAnyValue: boolean) {
    const names = (name: string): boolean => new RegExp(`\\$${name}\\b`).test(text);
    this.#text = text;
    this.#direct = direct;
    this.#variables = Object.keys(VARIABLES).filter(names);
    this.#readsResult = names('result');
    this.#takesAnyValue = takesAnyValue || names('text') || names('base64');
  }

  /** Returns the outcomes of the first inputs, at least one. */
  async evaluate(inputs: readonly MapInput[], sandbox: Sandbox): Promise<Outcome[]> {
    const outcomes: Outcome[] = [];
    const endAt = performance.now() + CALL_MS_MAX;
    /** The inputs that wait for the sandbox, by their index. */
    const waiting: (Prepared & { readonly index: number })[] = [];
    let [chars, waitingChars] = [0, 0];
    for (let index = 0; index < inputs.length && chars <= CALL_CHARS_MAX; index++) {
      const input = inputs[index] as MapInput;
      const outcome = this.#tryDirectly(input);
      input.release?.();
      if (typeof outcome === 'string' || Array.isArray(outcome)) {
        outcomes.push(outcome);
        chars += charsOf(outcome);
      } else {
        outcomes.push([]);
        waiting.push({ ...outcome, index });
        waitingChars += (outcome.input[0]?.length ?? 0) + outcome.input[1].length;
      }
      const isLast = index === inputs.length - 1 || chars > CALL_CHARS_MAX;
      if (!isLast && waiting.length < SANDBOX_INPUTS_MAX && waitingChars < SANDBOX_CHARS_MAX) continue;
      while (waiting.length > 0) {
        const results = await sandbox.evaluate(
          this.#text,
          waiting.map(({ input }) => input),
        );
        for (const [at, { index, originals }] of waiting.splice(0, results.length).entries()) {
          outcomes[index] = restored(results[at] as Outcome, originals);
          chars += charsOf(outcomes[index]);
        }
        if (chars > CALL_CHARS_MAX || performance.now() > endAt) return outcomes.slice(0, waiting[0]?.index);
      }
      waitingChars = 0;
    }
    return outcomes;
  }

  #tryDirectly(input: MapInput): Outcome | Prepared {
    try {
      const json = this.#jsonOf(input);
      const inexact =
        json === null ? undefined : replaceInexact(this.#readsResult ? this.#withResult(json, input) : json);
      if (this.#direct !== undefined && json !== null) {
        const data = inexact ? JSON.parse(inexact.json) : input.data();
        // A result is at most the message repeated for each operand.
        const size = json.length + (input.message.key?.length ?? 0);
        const isSmall = size * this.#text.length < 16 * RESULT_CHARS_MAX;
        const isObject = typeof data === 'object' && data !== null && !Array.isArray(data);
        const variable = (name: string): unknown => VARIABLES[name]?.(input);
        const result = isObject && isSmall ? this.#direct({ data, variable }) : UNUSUAL;
        const texts = result === UNUSUAL ? undefined : textsOf(result);
        if (texts && charsOf(texts) <= RESULT_CHARS_MAX) return restored(texts, inexact?.originals);
      }
      const variables = Object.fromEntries(this.#variables.map((name) => [name, VARIABLES[name]?.(input)]));
      if (!this.#readsResult || json === null)
        return { input: [inexact?.json ?? json, JSON.stringify(variables)], originals: inexact?.originals };
      const [data, result] = JSON.parse(inexact?.json ?? this.#withResult(json, input));
      return { input: [JSON.stringify(data), JSON.stringify({ ...variables, result })], originals: inexact?.originals };
    } catch (error) {
      // JSON.stringify overflows the stack on a deeply nested value.
      if (error instanceof Refusal || error instanceof RangeError) return error.message;
      throw error;
    }
  }

  #withResult(json: string, { result }: MapInput): string {
    return result === undefined ? `[${json}]` : `[${json},${result.json()}]`;
  }

  #jsonOf(input: MapInput): string | null {
    try {
      return input.message.value === null ? null : input.json();
    } catch (error) {
      if (error instanceof Refusal && this.#takesAnyValue) return null;
      throw error;
    }
  }
}

/** An array is left to the sandbox, which limits the number of results. */
function textsOf(result: unknown): string[] | undefined {
  if (result === undefined) return [];
  return Array.isArray(result) ? undefined : [JSON.stringify(result)];
}

function charsOf(outcome: Outcome): number {
  let chars = 0;
  if (typeof outcome !== 'string') for (const json of outcome) chars += 100 + json.length;
  return chars;
}

const restored = (outcome: Outcome, originals: Originals | undefined): Outcome =>
  originals === undefined || typeof outcome === 'string'
    ? outcome
    : outcome.map((json) => restoreInexact(json, originals));
