/** The version-dependent error codes of the transaction APIs. */
import type { Fault } from '../../model/faults.ts';
import { coordinatorErrorOf, type ErrorCode, errors } from './faults.ts';

/** @param knowsFenced false for older clients, which know only INVALID_PRODUCER_EPOCH (KIP-588). */
export function transactionError({ code }: Fault, knowsFenced: boolean): ErrorCode {
  return code === 'PRODUCER_FENCED' && !knowsFenced ? errors.INVALID_PRODUCER_EPOCH : coordinatorErrorOf(code);
}
