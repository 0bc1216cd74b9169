/** A use is one way in which a user produces to a topic or consumes from it. */
import type { TopicId } from '../ids.ts';
import { OTHER } from './metrics.ts';

export const USE_PROTOCOLS = ['native', 'kafka', 'mqtt', 'amqp', 'rocketmq', 'http'] as const;
export type UseProtocol = (typeof USE_PROTOCOLS)[number];
export type UseRole = 'produce' | 'consume';

/** The client id of the native connections that serve the HTTP API. */
export const HTTP_CLIENT_ID = 'callboard-admin';

/** Its keys are topic ids, and {@link SINCE}. Part of the storage format. */
export const USE_DOCUMENTS = 'last-uses';
/** The time from which no use is missing, in Unix ms. */
export const SINCE = 'since';

export interface Use {
  readonly topic: TopicId;
  readonly user: string;
  readonly protocol: UseProtocol;
  readonly role: UseRole;
  /** The consumer's group or queue, or the empty string. */
  readonly via: string;
  /** Unix ms. */
  readonly lastAt: number;
}

export interface UseRates {
  readonly messagesPerSecond: number;
  readonly bytesPerSecond: number;
}

/**
 * The names under which a table of `size` uses takes another. From `detailedMax` on it leaves out the group, and from
 * twice that the user. So a full table loses detail, but never the fact that a topic was used.
 */
export function namesAt(size: number, detailedMax: number, user: string, via: string): Pick<Use, 'user' | 'via'> {
  return { user: size < 2 * detailedMax ? user : OTHER, via: size < detailedMax ? via : '' };
}
