/** AMQP reply codes. Where RabbitMQ and the specification differ, codes and texts follow RabbitMQ. */
const CODES = {
  CONNECTION_FORCED: 320,
  ACCESS_REFUSED: 403,
  NOT_FOUND: 404,
  RESOURCE_LOCKED: 405,
  PRECONDITION_FAILED: 406,
  FRAME_ERROR: 501,
  SYNTAX_ERROR: 502,
  COMMAND_INVALID: 503,
  CHANNEL_ERROR: 504,
  UNEXPECTED_FRAME: 505,
  RESOURCE_ERROR: 506,
  NOT_ALLOWED: 530,
  NOT_IMPLEMENTED: 540,
  INTERNAL_ERROR: 541,
} as const;

/** Why a channel or connection is closed. */
export interface Reason {
  readonly replyCode: number;
  readonly replyText: string;
}

export const NO_ROUTE: Reason = { replyCode: 312, replyText: 'NO_ROUTE' };

/** Cuts a text to the size of a short string. */
export function shortened(text: string): string {
  const bytes = Buffer.from(text);
  return bytes.length > 255 ? `${bytes.subarray(0, 249)}...` : bytes.toString();
}

export function reason(name: keyof typeof CODES, detail: string): Reason {
  return { replyCode: CODES[name], replyText: shortened(`${name} - ${detail}`) };
}

/** A reason in the form in which refusals are listed. */
export const causeOf = ({ replyCode, replyText }: Reason): { code: string; message: string } => ({
  code: Object.entries(CODES).find(([, code]) => code === replyCode)?.[0] ?? String(replyCode),
  message: replyText.replace(/^[A-Z_]+ - /, ''),
});

export const closesConnection = ({ replyCode }: Reason): boolean => replyCode < 403 || replyCode > 406;

export class AmqpError extends Error {
  readonly reason: Reason;

  constructor(name: keyof typeof CODES, detail: string) {
    super(detail);
    this.reason = reason(name, detail);
  }
}

/** Rethrows anything but an {@link AmqpError}. */
export function reasonOf(error: unknown): Reason {
  if (error instanceof AmqpError) return error.reason;
  throw error;
}
