/** The list of all fault codes. */
import { FAULT_KINDS, type FaultCode } from '../../src/model/faults.ts';

export const faultCodes = Object.keys(FAULT_KINDS) as readonly FaultCode[];
