/** A direct reply goes to its caller's mailbox in the broker's memory, instead of to a topic that other callers read. */
import { fnv1a } from '../base/text.ts';
import type { RecordHeader } from '../records/record.ts';

/** The header of a request that names its caller's mailbox. A responder that does not know it uses `reply-to`. */
export const REPLY_MAILBOX = 'reply-mailbox';

/** The most replies in one call. */
export const REPLIES_MAX = 1_000;

/** The end of a mailbox's id. It shows that a header was copied from a request with another `reply-to`. */
export const topicTagOf = (topic: string): string => fnv1a(topic).toString(16).padStart(8, '0');

/** Whether the reply to a request with these headers goes to the mailbox. */
export const isMailboxFor = (text: string, replyTo: string): boolean =>
  /^[0-9a-f]{32}$/.test(text) && text.endsWith(topicTagOf(replyTo));

/** Part of the storage format, because a logged commit holds its replies. */
export interface DirectReply {
  /** The request's `reply-to`. Sending needs the right to write to this topic, and receiving the right to read it. */
  readonly topic: string;
  readonly mailbox: string;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
}
