/** What `callboard apply` and the admin API share. */
import type { Impact } from './impact.ts';

export interface Change {
  readonly action: 'create' | 'change' | 'delete';
  readonly kind: string;
  readonly name: string;
  /** Such as `partitions: 4 -> 8`. Never a secret. */
  readonly details: readonly string[];
  /** The messages that the change destroys, such as `messages older than 7d`. */
  readonly destroys?: string;
  /** Stored messages are at stake only because the file omits a setting, which returns to its default. */
  readonly byOmission?: true;
  /** A deletion drops messages that their consumers have not finished, or that could not be counted. */
  readonly dropsUnfinished?: true;
  /** For a change that destroys messages: how many go at once, and for whom. Once it is made, this has its undo. */
  readonly impact?: Impact;
}

export interface Applied {
  /** Those that were made, or that a dry run would make. */
  readonly changes: readonly Change[];
  /** Time ran out or the plan became outdated, and repeating the request makes the other changes. */
  readonly more: boolean;
}

/** The fields of a configuration file that say where a user's secret is. The command reads it, and never the broker. */
export const SECRET_REFERENCES = ['passwordEnv', 'passwordFile', 'passwordHashEnv', 'passwordHashFile'] as const;
