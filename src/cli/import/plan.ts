/** What an import from another broker would create, and what it cannot take. */
import type { AclRule } from '../../model/access/access.ts';

export interface Note {
  /** The place in the source, such as `mosquitto.conf:12`. */
  readonly at: string;
  readonly message: string;
}

export type Report = (at: string, message: string) => void;

export interface ImportedUser {
  readonly at: string;
  readonly name: string;
  readonly passwordHash: string;
}

export interface ImportPlan {
  /** Settings cannot change at run time, so they go to a file. */
  readonly settings: Readonly<Record<string, string | number | boolean>>;
  readonly users: readonly ImportedUser[];
  readonly rules: readonly AclRule[];
  readonly notes: readonly Note[];
}
