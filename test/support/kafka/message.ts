/** Sample messages for the client tests. Keys and values are text, so that drivers can exchange them as JSON. */
export interface Message {
  readonly key: string | null;
  readonly value: string | null;
  readonly headers: readonly (readonly [name: string, value: string])[];
  /** Milliseconds since the Unix epoch. */
  readonly timestamp: number;
}

/** A consumed message with its offset. */
export interface Stored extends Message {
  readonly offset: number;
}

/** Covers keys, headers, timestamps, a tombstone, non-ASCII text and compressible values. */
export function sampleMessages(from = Date.now() - 60_000): Message[] {
  return Array.from({ length: 50 }, (_none, index) => ({
    key: index % 3 === 0 ? `key-${index}` : null,
    value: index === 6 ? null : `${index} äöü 日本 ${'all the world is a stage '.repeat(index)}`,
    headers: index % 2 === 0 ? [['trace', `t${index}`]] : [],
    timestamp: from + index,
  }));
}

export const stored = (messages: readonly Message[]): Stored[] =>
  messages.map((message, offset) => ({ ...message, offset }));
