/** Takes up the offsets of records that a log has lost, so that none is used twice. */
import type { Address, Context } from '../../../runtime/actor.ts';
import { writeInt32 } from '../../../src/base/bytes.ts';
import { stampMaxTimestamp } from '../../../src/records/batch.ts';
import { epochMarkerBatch } from '../../../src/records/control.ts';
import type { Parts } from '../parts.ts';

/** The most offsets that one batch skips. */
const SKIP_MAX = 2 ** 30;
const LAST_OFFSET_DELTA_AT = 23;

/** Appends one control batch, which may cover fewer offsets than `count`. */
export function skipOffsets(context: Pick<Context<never>, 'self'>, { log, appends }: Parts, count: number): void {
  const bytes = epochMarkerBatch(log.tools.crc32c).slice();
  writeInt32(bytes, LAST_OFFSET_DELTA_AT, Math.min(count, SKIP_MAX) - 1);
  stampMaxTimestamp(bytes, -1, log.tools.crc32c);
  appends.append({ type: 'append', request: 0, acks: 'none', bytes }, context.self as Address);
}
