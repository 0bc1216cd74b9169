/** What an app stores, and when its limit on stored bytes refuses more. */

import { stateRefusal } from '../components/ownership.ts';
import { type Fault, fault } from '../faults.ts';
import type { TopicId } from '../ids.ts';
import type { Documents } from '../metadata/documents.ts';
import { showBytes } from '../units.ts';
import { type AppContent, type AppRecord, appOfTopic, isOutcomeTopic, readAppDocument } from './app.ts';

/** The document exists while the app is at its limit, and holds {@link StoredBytes}. */
export const fullKey = (name: string): string => `full/${name}`;

/** Of one replica. Part of the storage format. */
export interface StoredBytes {
  readonly storedBytes: number;
  /** The part of them in retry, dead-letter and results topics. */
  readonly outcomeBytes: number;
}

/** Bytes that count for each topic. A topic may occur several times. */
export type TopicSizes = readonly (readonly [topic: TopicId, bytes: number])[];

export interface AppUsage extends StoredBytes {
  readonly topics: readonly string[];
  readonly contents: readonly AppContent[];
  readonly partitions: number;
  /** False if a partition or scheduler did not respond, so that the bytes are a lower bound. */
  readonly complete: boolean;
}

export const reachesLimit = ({ storedBytesMax }: AppRecord, bytes = 0): boolean =>
  storedBytesMax !== null && bytes >= storedBytesMax;

/** Wills and AMQP's dead letters are accepted up to twice the limit, so that a full app's consumers can connect and reject. */
export const reachesTwiceLimit = (app: AppRecord, bytes = 0): boolean => reachesLimit(app, bytes / 2);

/**
 * For a client's message that the broker will write itself. It is refused now if its app is full, or if its topic is
 * the state of a running component, because the client would not hear of a later refusal.
 * @param mayDouble the message is accepted up to twice the app's limit.
 */
export const storageRefusal = (documents: Documents, topic: string | undefined, mayDouble = false): Fault | null =>
  stateRefusal(documents, topic ?? '') ?? fullAppRefusal(documents, topic, mayDouble);

/** Only keyed actors write to these, and they must do so to finish their messages or to delete themselves. */
const ACTOR_STORE = /^plugin\.[\w-]+\.(state|repartition)$/;

/** Null unless the topic belongs to an app that may store no more in it. */
export function fullAppRefusal(documents: Documents, topic: string | undefined, mayDouble = false): Fault | null {
  const app = topic === undefined || ACTOR_STORE.test(topic) ? undefined : appOfTopic(documents, topic);
  if (app === undefined) return null;
  const stored = readAppDocument<StoredBytes>(documents, fullKey(app.name));
  const hasReserve = topic !== app.vhostTopic && isOutcomeTopic(topic as string);
  const reaches = mayDouble ? reachesTwiceLimit : reachesLimit;
  if (!reaches(app, hasReserve && !mayDouble ? stored?.outcomeBytes : stored?.storedBytes)) return null;
  return {
    ...fault('QUEUE_FULL', `app ${app.name} has reached its storedBytesMax of ${showBytes(app.storedBytesMax ?? 0)}`),
    hint: 'Delete records or topics, shorten their retention, or raise the limit with "callboard app alter".',
    overAppLimit: true,
  };
}
