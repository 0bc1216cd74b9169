/** Timing and limits of repeating messages, shared by the broker and the client. */
import type { Result } from '../faults.ts';
import { KIB } from '../limits.ts';

/** Has either `cron` or `everyMs`. Part of the storage format. */
export interface RepeatTiming {
  readonly cron?: string;
  /** The IANA time zone of `cron`; UTC by default. */
  readonly timeZone?: string;
  readonly everyMs?: number;
  /** Ticks that an outage has delayed by more than this are merged into one message. */
  readonly catchUpMs: number;
}

/** Returns the first tick after a time, or null if there is none. Times are in Unix ms. */
export type NextTick = (after: number) => number | null;
export type CompileCron = (cron: string, timeZone: string) => Result<NextTick>;

/** The headers that the broker adds to each tick's message. */
export const REPEAT_HEADER = { name: 'repeat.name', tick: 'repeat.tick' } as const;

export const REPEAT_MESSAGE_BYTES_MAX = 64 * KIB;
/** Leaves room for the headers that each tick adds. */
export const repeatBytesMax = ({ batchBytesMax }: { readonly batchBytesMax: number }): number =>
  Math.min(REPEAT_MESSAGE_BYTES_MAX, batchBytesMax - KIB);
export const CATCH_UP_MS_DEFAULT = 3_600_000;
export const REPEAT_NAME_CHARS_MAX = 200;
export const REPEAT_EVERY_MS_MIN = 100;
/** Limit on `everyMs` and `catchUpMs`. */
export const REPEAT_MS_MAX = 400 * 86_400_000;
export const REPEATS_PER_PAGE_MAX = 200;
