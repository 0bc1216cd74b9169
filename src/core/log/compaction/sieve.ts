/** The cleaner's filter for erasure. It runs in a pool thread, and also describes the records that remain. */

import { parseReportId } from '../../../model/queues/job.ts';
import { readBaseTimestamp } from '../../../records/batch.ts';
import { headerText, PROPERTY } from '../../../records/properties.ts';
import type { OpenBatch } from './batch-filter.ts';
import { cover, type HeldOffsets, isHeld, type OffsetRange } from './held-offsets.ts';

/** A record is erased if it is deleted, has expired, or is not held. */
export interface ErasureRule {
  /** The records below this offset are deleted. */
  readonly begin: number;
  /** A record has expired if its timestamp and the base timestamp of its batch are earlier. */
  readonly since: number;
  /** The records from this offset on do not expire, because work may need them. */
  readonly neededFrom?: number;
  readonly held: HeldOffsets | null;
  /** `held` has the offsets of jobs, and the records are reports on them. */
  readonly ofReports: boolean;
}

export const KEEP_ALL: ErasureRule = { begin: 0, since: 0, held: null, ofReports: false };

/** What decides about the remaining records. The numbers are infinite if there are none. */
export interface Survey {
  firstOffset: number;
  oldestTimestamp: number;
  /** The offsets that keep the records, by window. */
  readonly ranges: Map<string, OffsetRange>;
}

export const emptySurvey = (): Survey => ({ firstOffset: Infinity, oldestTimestamp: Infinity, ranges: new Map() });

export function addSurvey(total: Survey, { firstOffset, oldestTimestamp, ranges }: Survey): void {
  total.firstOffset = Math.min(total.firstOffset, firstOffset);
  total.oldestTimestamp = Math.min(total.oldestTimestamp, oldestTimestamp);
  for (const range of ranges.values()) cover(total.ranges, range);
}

/** Returns whether each record stays, and adds those that do to the survey. */
export function sieve(batch: OpenBatch, partition: number, rule: ErasureRule, survey: Survey): boolean[] {
  const { begin, since, neededFrom = Infinity, held, ofReports } = rule;
  const baseTimestamp = readBaseTimestamp(batch.header);
  const verdicts: boolean[] = [];
  for (const records = batch.records(); records.next(); ) {
    const { offset } = records;
    const timestamp = records.timestamp < 0 ? -1 : Math.max(records.timestamp, baseTimestamp);
    // Any other record among the reports belongs to no job. The offset 0 of the catalog's log stands for that.
    const [log, logOffset] = ofReports
      ? (parseReportId(headerText(records.headers, PROPERTY.messageId) ?? '') ?? [0, 0])
      : [partition, offset];
    const isExpired = timestamp >= 0 && timestamp < since && offset < neededFrom;
    const stays = offset >= begin && !isExpired && (held === null || isHeld(held, log, logOffset));
    verdicts.push(stays);
    if (!stays) continue;
    survey.firstOffset = Math.min(survey.firstOffset, offset);
    if (timestamp >= 0) survey.oldestTimestamp = Math.min(survey.oldestTimestamp, timestamp);
    cover(survey.ranges, { log, from: logOffset, before: logOffset + 1 });
  }
  return verdicts;
}
