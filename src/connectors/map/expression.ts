/** A JSONata expression, evaluated directly where that is possible and in the sandbox otherwise. */
import { isUtf8 } from 'node:buffer';
import type { Layout } from '../../records/values/layout.ts';
import { type ConnectorRecord, Refusal } from '../kind.ts';
import { compileDirect, type Direct, UNUSUAL } from './direct.ts';
import { findUnknownFunction } from './functions.ts';
import { hasRespelledNumber, mayBeInexact, type Originals, replaceInexact, restoreInexact } from './numbers.ts';
import { type Outcome, RESULT_CHARS_MAX, type Sandbox, type SandboxInput } from './sandbox.ts';
import { spelling } from './spelling.ts';
import { inferLayout } from './types.ts';

export const EXPRESSION_CHARS_MAX = 16_384;
/** One call stops after this much output or time, which bounds the memory and the duration of a write. */
const CALL_CHARS_MAX = 8_000_000;
const CALL_MS_MAX = 2_000;
const SANDBOX_INPUTS_MAX = 500;
const SANDBOX_CHARS_MAX = 1_000_000;

export interface MapInput
  extends Pick<ConnectorRecord, 'message' | 'topic' | 'origin' | 'isDeletion' | 'json' | 'data' | 'keyJson'> {
  /** Drops the parsed value, so that it does not survive a garbage collection for the rest of the batch. */
  release?(): void;
  /** For `$result`. */
  readonly result?: Pick<MapInput, 'json'>;
}

function textOf(bytes: Buffer | null, problem: string): string | undefined {
  if (bytes !== null && !isUtf8(bytes)) throw new Refusal(problem);
  return bytes?.toString();
}

/** As Kafka's serializers for integers write it. */
function integerOf(key: Buffer): string {
  if (![1, 2, 4, 8].includes(key.length))
    throw new Refusal(`the key has ${key.length} bytes; $keyInteger needs 1, 2, 4 or 8`);
  return String(key.length === 8 ? key.readBigInt64BE() : key.readIntBE(0, key.length));
}

/** These yield JSON text, because their numbers may have more digits than a double. */
const JSON_VARIABLES: Readonly<Record<string, (input: MapInput) => string | undefined>> = {
  result: ({ result }) => result?.json(),
  keyData: (input) => input.keyJson(),
  keyInteger: ({ message: { key } }) => (key === null ? undefined : integerOf(key)),
};

const VARIABLES: Readonly<Record<string, (input: MapInput) => unknown>> = {
  topic: ({ topic }) => topic,
  partition: ({ origin }) => origin.partition,
  offset: ({ origin }) => origin.offset,
  timestamp: ({ message }) => message.timestamp,
  key: ({ message }) => textOf(message.key, 'the key is not UTF-8 text; use $keyData, $keyInteger or $keyBase64'),
  keyBase64: ({ message }) => message.key?.toString('base64'),
  headers({ message: { headers } }) {
    const values = headers.some(({ key }) => /^\d+$/.test(key)) ? spelling.orderedObject() : Object.create(null);
    for (const { key, value } of headers)
      values[key] = value && (isUtf8(value) ? value.toString() : { base64: value.toString('base64') });
    return values;
  },
  text: ({ message }) => textOf(message.value, 'the value is not UTF-8 text; use $base64'),
  base64: ({ message }) => message.value?.toString('base64'),
};

interface Prepared {
  readonly input: SandboxInput;
  readonly originals: Originals | undefined;
}

interface Use {
  readonly takesAnyValue?: boolean;
  /** The result is a key or a name, in which `1.0` and `1` must be the same. */
  readonly isKey?: boolean;
}

export class Expression {
  readonly #text: string;
  readonly #direct: Direct | undefined;
  /** Those that the expression names. */
  readonly #variables: readonly string[];
  readonly #jsonVariables: readonly string[];
  readonly #ast: unknown;
  readonly #layouts = new WeakMap<Layout, Layout | undefined>();
  /** The value need not be JSON. */
  readonly #takesAnyValue: boolean;
  readonly #isKey: boolean;
  /** The number literals, which share their replacements with each input. */
  readonly #literals: string;
  /** The expression itself has something that `JSON.stringify` would respell. */
  readonly #isSpelled: boolean;

  /** @throws SyntaxError with the position. */
  static async compile(text: string, use: Use = {}): Promise<Expression> {
    const { default: jsonata } = await import('jsonata');
    if (text.length > EXPRESSION_CHARS_MAX)
      throw new SyntaxError(`it has ${text.length} characters; the limit is ${EXPRESSION_CHARS_MAX}`);
    try {
      return new Expression(text, jsonata(text).ast(), use);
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

  constructor(text: string, ast: unknown, { takesAnyValue = false, isKey = false }: Use) {
    const names = (name: string): boolean => new RegExp(`\\$${name}\\b`).test(text);
    this.#text = text;
    this.#ast = ast;
    const literals = spelling.literalsOf(ast, text);
    const odd = literals.filter(([{ value }, literal]) => String(value) !== literal);
    this.#isKey = isKey;
    this.#literals = literals.map(([{ value }, literal]) => (mayBeInexact(literal) ? literal : value)).join();
    this.#isSpelled = odd.length > 0 || spelling.hasIntegerName(text) || names('eval');
    for (const [node, literal] of odd) node.value = spelling.numberOf(literal);
    this.#direct = odd.some(([, literal]) => mayBeInexact(literal))
      ? undefined
      : compileDirect(ast, Object.keys(VARIABLES));
    this.#variables = Object.keys(VARIABLES).filter(names);
    this.#jsonVariables = Object.keys(JSON_VARIABLES).filter(names);
    this.#takesAnyValue = takesAnyValue || names('text') || names('base64');
  }

  /** The type of the results for an input of this type, as far as it can be known. */
  layoutOf(input: Layout | undefined): Layout | undefined {
    if (input !== undefined && !this.#layouts.has(input)) this.#layouts.set(input, inferLayout(this.#ast, input));
    return input && this.#layouts.get(input);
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
          outcomes[index] = this.#restored(results[at] as Outcome, originals);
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
      if (this.#direct !== undefined && json !== null) {
        const isLong = mayBeInexact(json);
        const inexact = isLong ? replaceInexact(`${json}\0${this.#literals}`) : undefined;
        const replaced = inexact?.json.split('\0')[0] ?? json;
        const isOdd = spelling.mayBeRespelled(json) || (isLong && hasRespelledNumber(replaced));
        const isSpelled = !this.#isKey && (isOdd || this.#isSpelled);
        const data = isSpelled && isOdd ? spelling.parse(replaced) : inexact ? JSON.parse(replaced) : input.data();
        // A result is at most the message repeated for each operand.
        const size = json.length + (input.message.key?.length ?? 0);
        const isSmall = size * this.#text.length < 16 * RESULT_CHARS_MAX;
        const isObject = typeof data === 'object' && data !== null && !Array.isArray(data);
        const variable = (name: string): unknown => VARIABLES[name]?.(input);
        const result = isObject && isSmall ? this.#direct({ data, variable, isSpelled }) : UNUSUAL;
        const texts = result === UNUSUAL ? undefined : textsOf(result, isSpelled);
        if (texts && charsOf(texts) <= RESULT_CHARS_MAX) return this.#restored(texts, inexact?.originals);
      }
      return this.#prepare(json, input);
    } catch (error) {
      // JSON.stringify overflows the stack on a deeply nested value.
      if (error instanceof Refusal || error instanceof RangeError) return error.message;
      throw error;
    }
  }

  #prepare(json: string | null, input: MapInput): Prepared {
    const members = [
      ...this.#variables.map((name) => [name, JSON.stringify(VARIABLES[name]?.(input))]),
      ...this.#jsonVariables.map((name) => [
        name,
        name === 'result' && json === null ? undefined : JSON_VARIABLES[name]?.(input),
      ]),
    ];
    const variables = `{${members.flatMap(([name, text]) => (text === undefined ? [] : `"${name}":${text}`))}}`;
    // The texts share their replacements. JSON cannot contain the separator.
    const all = `${json}\0${variables}\0${this.#literals}`;
    const inexact = replaceInexact(all);
    const isSpelled =
      this.#isSpelled ||
      inexact !== undefined ||
      spelling.mayBeRespelled(all) ||
      (mayBeInexact(all) && hasRespelledNumber(all));
    if (inexact === undefined) return { input: [json, variables, isSpelled], originals: undefined };
    const [data, replaced] = inexact.json.split('\0') as [string, string];
    return { input: [json && data, replaced, isSpelled, [...inexact.originals]], originals: inexact.originals };
  }

  #restored(outcome: Outcome, originals: Originals | undefined): Outcome {
    if (typeof outcome === 'string') return outcome;
    const texts = this.#isKey
      ? outcome.map((json) => (json[0] === '"' ? json : JSON.stringify(JSON.parse(json))))
      : outcome;
    return originals === undefined ? texts : texts.map((json) => restoreInexact(json, originals));
  }

  #jsonOf(input: MapInput): string | null {
    try {
      return input.isDeletion ? null : input.json();
    } catch (error) {
      if (error instanceof Refusal && this.#takesAnyValue) return null;
      throw error;
    }
  }
}

/** An array is left to the sandbox, which limits the number of results. */
function textsOf(result: unknown, isSpelled: boolean): string[] | undefined {
  if (result === undefined) return [];
  return Array.isArray(result) ? undefined : [isSpelled ? spelling.stringify(result) : JSON.stringify(result)];
}

function charsOf(outcome: Outcome): number {
  let chars = 0;
  if (typeof outcome !== 'string') for (const json of outcome) chars += 100 + json.length;
  return chars;
}
