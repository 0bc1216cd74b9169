/** Each read costs a transaction, so large messages are read several at a time, and other keys wait less behind them. */
import { MIB } from '../../model/limits.ts';

const FEW_OFFSETS = 64;

/** The size of the next read after one that has covered this many offsets. Undefined stands for the default. */
export const readBytesAfter = (offsets: number): number | undefined => (offsets < FEW_OFFSETS ? 4 * MIB : undefined);
