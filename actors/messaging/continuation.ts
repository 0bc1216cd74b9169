/** Lets an actor continue after I/O, a timer or a full mailbox. */
import type { Address, Context, Message } from '../../runtime/actor.ts';
import type { Continuation } from '../../runtime/ask.ts';

export type { Continuation };

export const resume = (run: () => void): Continuation => ({ type: 'resume', run });

/** Completion callback for best-effort I/O, such as closing a file, whose outcome does not matter. */
export const IGNORE_RESULT = (): Continuation => resume(() => {});

/** Sends a message. If the mailbox is full, calls `retry` once it has room. */
export function sendOrRetry<To extends Message>(
  context: Context<Continuation>,
  to: Address<To>,
  message: To,
  retry: () => void,
): void {
  if (context.send(to, message) === 'full') context.whenWritable(to, resume(retry));
}
