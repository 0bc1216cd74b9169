/** What the operator's test can find, and the faults that it tolerates until they are fixed. */

export interface Violation {
  readonly kind:
    | 'missing'
    | 'repeated'
    | 'out of order'
    | 'not replayed'
    | 'wrong state'
    | 'silent stall'
    | 'stuck'
    | 'stale problem'
    | 'retention held'
    | 'written for no reader'
    | 'no way forward'
    | 'changed anyway'
    | 'wrong impact'
    | 'failed';
  /** A consumer, a topic or a command. */
  readonly subject: string;
  readonly text: string;
}

export interface KnownFault {
  readonly description: string;
  /** @param commands the lines that the operator has typed. */
  matches(violation: Violation, commands: readonly string[]): boolean;
}

/** Remove an entry together with its fault. */
export const KNOWN_FAULTS: readonly KnownFault[] = [];
