/**
 * The versions of objects and settings. A description gives one as opaque text, and a change can bring it as `ifVersion`.
 * Documents have a stored version. That of a topic or a topic default is derived from its content.
 */
import { fnv1a, quoteShort } from '../../base/text.ts';
import { type Fault, fault } from '../faults.ts';
import type { Topic, TopicSettings } from '../topics/topic.ts';
import type { AlteredDefaults } from '../topics/topic-defaults.ts';
import type { MetadataDocument } from './documents.ts';

/** The version of an object that does not exist. */
export const ABSENT = 'none';

/** A node of 0.6.0 would ignore the conditions that the catalog or a scheduler checks. */
export const CONDITION_UNSUPPORTED = fault(
  'INVALID_REQUEST',
  'the condition cannot be checked; upgrade all nodes first',
);

const digest = (content: unknown): string => fnv1a(JSON.stringify(content)).toString(36);

export const documentVersion = (document: MetadataDocument | undefined): string => String(document?.version ?? 0);

export function topicVersion({ id, partitions, settings, own = [] }: Topic): string {
  const values = Object.entries(settings).filter(([, value]) => value !== undefined && value !== null);
  return `${id}-${digest([partitions.length, values.sort(), own.toSorted()])}`;
}

export const defaultVersion = ({ all, node }: AlteredDefaults, name: keyof TopicSettings): string =>
  digest([all[name], node[name]]);

export const alreadyExists = (subject: string): Fault => ({
  ...fault('VERSION_CONFLICT', `${subject} already exists`),
  hint: 'Choose another name, or change the existing one.',
});

/** Returns the refusal if the caller expects another version than the current one. */
export function versionConflict(subject: string, current: string, expected: string | undefined): Fault | null {
  if (expected === undefined || expected === current) return null;
  if (expected === ABSENT) return alreadyExists(subject);
  return fault('VERSION_CONFLICT', `${subject} has changed since version ${quoteShort(expected)}`);
}
