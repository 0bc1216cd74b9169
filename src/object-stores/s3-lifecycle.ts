/** Finds the rules of an S3 bucket that would delete objects, or make them unreadable. */
import type { LifecycleRule } from '@aws-sdk/client-s3';
import type { HarmfulRule } from './store.ts';

/** Objects in these classes must be restored before they can be read. */
export const ARCHIVE_CLASS = /^(GLACIER|DEEP_ARCHIVE)$/i;

/** A limit on the size counts as a match, because the objects have all sizes. They have no tags. */
function mayMatch({ Prefix, Filter }: LifecycleRule, folder: string): boolean {
  if (Filter?.Tag !== undefined || Filter?.And?.Tags?.length) return false;
  const prefix = Filter?.And?.Prefix ?? Filter?.Prefix ?? Prefix ?? '';
  return folder.startsWith(prefix) || prefix.startsWith(folder);
}

/** The actions on noncurrent versions, delete markers and unfinished uploads are harmless. */
function harmOf({ Expiration, Transitions = [] }: LifecycleRule): string | undefined {
  if (Expiration?.Days || Expiration?.Date) return 'expires';
  const archive = Transitions.find(({ StorageClass = '' }) => ARCHIVE_CLASS.test(StorageClass));
  return archive && `moves to ${archive.StorageClass}`;
}

/** @param folders full key prefixes that end with a slash. */
export function harmfulAmong(rules: readonly LifecycleRule[], folders: readonly string[]): HarmfulRule[] {
  return rules.flatMap((rule) => {
    const action = harmOf(rule);
    const applies = rule.Status === 'Enabled' && folders.some((folder) => mayMatch(rule, folder));
    return applies && action !== undefined ? [{ rule: rule.ID ?? '', action }] : [];
  });
}
