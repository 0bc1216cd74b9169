/** The content of a dead letter that only reports a message, because it cannot hold it. */
import { ReceivedMessage } from '../client/received-message.ts';
import { KIB } from '../model/limits.ts';
import { OMITTED_HEADER } from '../model/topics/derived-topics.ts';

const NOTICE_KEY_BYTES_MAX = KIB;

/** @param fate says what has become of the message. */
export const noticeOf = (
  { topic, key, timestamp }: Pick<ReceivedMessage, 'topic' | 'key' | 'timestamp'>,
  fate: string,
): ReceivedMessage =>
  new ReceivedMessage({
    ...{ topic, partition: -1, offset: -1, timestamp, value: null },
    key: key?.subarray(0, NOTICE_KEY_BYTES_MAX) ?? null,
    headers: [{ key: OMITTED_HEADER, value: Buffer.from(fate) }],
  });
