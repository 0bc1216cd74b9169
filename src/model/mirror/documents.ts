/** The metadata documents of mirrors. Their keys and members are part of the data format. */

import type { Principal } from '../access/principal.ts';
import type { TopicId } from '../ids.ts';
import type { Documents } from '../metadata/documents.ts';
import type { CompatibilityLevel, SubjectVersion } from '../metadata/schemas.ts';
import { MIRROR_DOCUMENTS } from './link.ts';
import type { MirrorCause } from './reports.ts';
import type { MirrorSpec } from './spec.ts';

export interface Mirror extends Pick<MirrorSpec, 'from' | 'topics' | 'exclude' | 'groups' | 'acls' | 'bytesPerSecond'> {
  readonly name: string;
  readonly id: string;
  /** Unix ms. */
  readonly createdAt: number;
  /** A `promoted` mirror has ended, and no longer connects to its source. */
  readonly state: 'copying' | 'paused' | 'promoted';
  /** The source's cluster id. */
  readonly cluster: string;
  /** It replaces the local topics from which the source's were promoted. */
  readonly reverses: boolean;
  /** It does so even if messages end with them. */
  readonly discard?: boolean;
  /** The mirror is paused for as long as it has one. */
  readonly rehearsal?: Rehearsal | undefined;
  /** The last user to create or alter it. Absent without authentication. */
  readonly runAs?: Principal | undefined;
  readonly hasTls: boolean;
  readonly mechanism: string | null;
  readonly schemasUrl: string | null;
  /** {@link MirrorSecrets} as JSON, encrypted if the nodes have a key. */
  readonly secrets: string | { readonly keyId: string; readonly encrypted: string };
}

export interface Rehearsal {
  /** `preparing`: the copy is being duplicated. `running`: the topics are promoted. `ending`: the duplicates take over. */
  readonly phase: 'preparing' | 'running' | 'ending';
  /** When it began, and when the source had what the copy has, in Unix ms. */
  readonly since: number;
  readonly copiedAt: number;
  /** The highest id of a topic that is older than the rehearsal. */
  readonly lastTopic: number;
}

/** What a mirror copies, which its reversal copies too. */
export interface Selection extends Pick<Mirror, 'topics' | 'exclude' | 'groups' | 'acls' | 'bytesPerSecond'> {
  readonly hasSchemas: boolean;
  /** All its topics were promoted. */
  readonly hasEnded: boolean;
}

export type MirrorSecrets = Pick<MirrorSpec, 'tls' | 'sasl' | 'schemas'>;

/** Why a partition is no longer copied. `skip` permits it to continue once at the source's start offset. */
export type Stop = { readonly cause: MirrorCause; readonly message: string } | { readonly cause: 'skip' };

/** Why nothing of a mirror's copy may change: its source has gone back in time. */
export interface Hold {
  readonly cause: 'diverged';
  readonly message: string;
  /** Unix ms. */
  readonly since: number;
  /** Another cluster answers at the source's address. Such a hold ends when the source is back. */
  readonly isForeign?: boolean;
}

/** The last time that an operator has ended a hold. */
export interface Rewind {
  /** Unix ms. */
  readonly at: number;
  /** Where each partition of each copy ended. Older offsets and state mean other records from there on. */
  readonly ends: readonly (readonly [topic: string, ends: readonly number[]])[];
}

/** What a mirror has copied of a subject. Only that follows the source's later changes. */
export interface CopiedSubject {
  readonly versions: readonly SubjectVersion[];
  readonly level?: CompatibilityLevel;
}

const MIRROR = 'mirror/';

/** All documents of a mirror but its own start with its id. */
export const mirrorKeys = {
  mirror: (name: string): string => MIRROR + name,
  stop: (mirror: string, topic: TopicId, partition: number): string => `${mirror}/stop/${topic}/${partition}`,
  skipped: (mirror: string, topic: TopicId, partition: number): string => `${mirror}/skipped/${topic}/${partition}`,
  hold: (mirror: string): string => `${mirror}/hold`,
  rewound: (mirror: string): string => `${mirror}/rewound`,
  cut: (mirror: string): string => `${mirror}/state`,
  definition: (mirror: string, key = ''): string => `${mirror}/state/${key}`,
  /** A definition that the source has deleted, and that an earlier cut may need. */
  former: (mirror: string, key = ''): string => `${mirror}/state-former/${key}`,
  /** A time, in Unix ms, from which all groups have their offsets. */
  offsets: (mirror: string): string => `${mirror}/offsets`,
  setAside: (mirror: string, topic = ''): string => `${mirror}/aside/${topic}`,
  /** A partition queue that consumed a topic before its reversal, as `TOPIC/QUEUE`. */
  subscription: (mirror: string, place = ''): string => `${mirror}/subscription/${place}`,
  /** How far the replacement of frozen topics has come. */
  replacement: (mirror: string): string => `${mirror}/replacement`,
  /** A document as it was before a rehearsal, by the JSON of its namespace and key. */
  beforeRehearsal: (mirror: string, place = ''): string => `${mirror}/before/${place}`,
  /** The keys of this cluster's queues and virtual hosts that had no topic before a rehearsal. */
  idleUnits: (mirror: string): string => `${mirror}/idle`,
  /** The {@link Selection} of a deleted mirror, kept for as long as a topic was promoted from it. */
  selection: (mirror = ''): string => `selection/${mirror}`,
  promotion: (mirror: string): string => `${mirror}/promotion`,
  subject: (mirror: string, subject = ''): string => `${mirror}/subject/${subject}`,
  /** Marks an ACL rule as the mirror's, which it may remove again. */
  rule: (mirror: string, ruleKey = ''): string => `${mirror}/acl/${ruleKey}`,
};

export function readMirrorDocument<T>(documents: Documents, key: string): T | undefined {
  const document = documents.get(MIRROR_DOCUMENTS, key);
  return document && JSON.parse(document.json);
}

export const holdOf = (documents: Documents, mirror: string): Hold | undefined =>
  readMirrorDocument(documents, mirrorKeys.hold(mirror));

export const stopOf = (documents: Documents, mirror: string, topic: TopicId, partition: number): Stop | undefined =>
  readMirrorDocument(documents, mirrorKeys.stop(mirror, topic, partition));

export const rewindOf = (documents: Documents, mirror: string): Rewind | undefined =>
  readMirrorDocument(documents, mirrorKeys.rewound(mirror));

export const mirrorNamed = (documents: Documents, name: string): Mirror | undefined =>
  readMirrorDocument(documents, mirrorKeys.mirror(name));

export const mirrorDocumentsUnder = (documents: Documents, prefix: string) =>
  documents.list(MIRROR_DOCUMENTS).filter(({ key }) => key.startsWith(prefix));

export const mirrorsOf = (documents: Documents): Mirror[] =>
  mirrorDocumentsUnder(documents, MIRROR).map(({ json }) => JSON.parse(json));

/** Undefined if an earlier release has deleted the mirror. */
export function selectionOf(documents: Documents, { name, id }: Pick<Mirror, 'name' | 'id'>): Selection | undefined {
  const mirror = mirrorNamed(documents, name);
  if (mirror?.id !== id) return readMirrorDocument(documents, mirrorKeys.selection(id));
  const { topics = ['*'], exclude = [], groups = ['*'], acls = false, bytesPerSecond = 0, schemasUrl, state } = mirror;
  return {
    topics,
    exclude,
    groups,
    acls,
    bytesPerSecond,
    hasSchemas: schemasUrl !== null,
    hasEnded: state === 'promoted',
  };
}
