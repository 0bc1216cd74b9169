/**
 * Validates Kafka group ids. Unlike native group names they may be any text, but they are limited in length and must be
 * safe to print on a terminal.
 */
import { type Fault, fault } from '../../model/faults.ts';
import { CLIENT_ID_CHARS_MAX } from '../../model/limits.ts';

/** Control characters, format characters (such as bidi overrides) and line separators. */
const UNPRINTABLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

export function checkGroup(name: string): Fault | null {
  if (name !== '' && name.length <= CLIENT_ID_CHARS_MAX && !UNPRINTABLE.test(name)) return null;
  return fault('INVALID_NAME', `group id must be 1 to ${CLIENT_ID_CHARS_MAX} printable characters`);
}

/** Converts a nullable group instance id to an optional property. */
export const instanceField = (instance: string | null): { readonly instance?: string } =>
  instance === null ? {} : { instance };
