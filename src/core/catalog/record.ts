/**
 * Records of the catalog log, stored as msgpack. Each holds the full result of one change, so applying it needs no
 * validation. An unknown record type fails the replay.
 */

import type { TopicId } from '../../model/ids.ts';
import { ERASE_HISTORY } from '../../model/metadata/documents.ts';
import type { SharedRecord } from '../../model/metadata/shared-metadata.ts';
import { RECORD_TYPES } from '../../model/metadata/state-kinds.ts';
import type { Starts } from '../../model/operations/shortened-retention.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import type { DefaultsScope } from '../../model/topics/topic-defaults.ts';

export type CatalogRecord =
  | SharedRecord
  /** The full state of a created or altered topic. */
  | { readonly type: 'topic'; readonly topic: Topic }
  | { readonly type: 'topicGone'; readonly id: TopicId }
  /** The next unused ids. Written in snapshots, so that the ids of deleted topics are not reused. */
  | { readonly type: 'ids'; readonly topic: number; readonly partition: number }
  /**
   * Replaces all overridden topic defaults of one scope. `changed` holds the new values for topics that inherit them;
   * it is absent in snapshots and older logs.
   */
  | {
      readonly type: 'defaults';
      readonly scope: DefaultsScope;
      readonly settings: Partial<TopicSettings>;
      readonly changed?: Partial<TopicSettings>;
      readonly configText?: Topic['configText'];
      /** The undo entry for which the topics keep their records, if this shortens their retention. */
      readonly undo?: string;
      readonly starts?: Readonly<Record<TopicId, Starts>>;
      /** The undo entry that this takes back. */
      readonly undone?: string;
    }
  /** Reserves all producer ids below `next`. */
  | { readonly type: 'producers'; readonly next: number };

/** Returns null for an unknown record type. Fields are not validated, because the batch checksum covers them. */
export function decodeCatalogRecord(value: unknown): CatalogRecord | null {
  if (typeof value !== 'object' || value === null || !('type' in value)) return null;
  return typeof value.type === 'string' && (value.type === 'documents' || RECORD_TYPES.includes(value.type))
    ? (value as CatalogRecord)
    : null;
}

export const erasesHistory = (record: CatalogRecord): boolean =>
  record.type === 'documents' && record.deleted.includes(ERASE_HISTORY.key);
