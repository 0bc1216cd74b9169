/**
 * A standing request gets a response, called a notice, whenever there is news. The request carries a credit in bytes, which
 * bounds what can wait in its sender's mailbox. Every notice but the last has `continues`, and the sender then asks again.
 * An actor that ignores the credit therefore simply responds once.
 */
import { KIB } from '../../src/model/limits.ts';

export const CREDIT_BYTES = 256 * KIB;
/** The least that a notice costs. */
export const NOTICE_BYTES = 4 * KIB;

/** The request continues if this is positive. */
export const creditAfter = (credit: number | undefined, bytes: number): number =>
  (credit ?? 0) - Math.max(bytes, NOTICE_BYTES);
