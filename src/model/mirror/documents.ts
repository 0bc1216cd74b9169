/** The metadata documents of mirrors. Their keys and members are part of the data format. */
import type { TopicId } from '../ids.ts';
import type { Documents } from '../metadata/documents.ts';
import type { CompatibilityLevel, SubjectVersion } from '../metadata/schemas.ts';
import type { Principal } from '../principal.ts';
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
  /** The last user to create or alter it. Absent without authentication. */
  readonly runAs?: Principal | undefined;
  readonly hasTls: boolean;
  readonly mechanism: string | null;
  readonly schemasUrl: string | null;
  /** {@link MirrorSecrets} as JSON, encrypted if the nodes have a key. */
  readonly secrets: string | { readonly keyId: string; readonly encrypted: string };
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
  /** Exists from the end of a hold until the saved state, which the source no longer has, is replaced. */
  rewound: (mirror: string): string => `${mirror}/rewound`,
  cut: (mirror: string): string => `${mirror}/state`,
  definition: (mirror: string, key = ''): string => `${mirror}/state/${key}`,
  setAside: (mirror: string, topic = ''): string => `${mirror}/aside/${topic}`,
  /** A partition queue that consumed a topic before its reversal, as `TOPIC/QUEUE`. */
  subscription: (mirror: string, place = ''): string => `${mirror}/subscription/${place}`,
  promotion: (mirror: string): string => `${mirror}/promotion`,
  subject: (mirror: string, subject = ''): string => `${mirror}/subject/${subject}`,
  /** The registry's last id before a promotion skipped some. */
  lastSchemaId: (mirror: string): string => `${mirror}/last-schema-id`,
  /** Marks an ACL rule as the mirror's, which it may remove again. */
  rule: (mirror: string, ruleKey = ''): string => `${mirror}/acl/${ruleKey}`,
};

export function readMirrorDocument<T>(documents: Documents, key: string): T | undefined {
  const document = documents.get(MIRROR_DOCUMENTS, key);
  return document && JSON.parse(document.json);
}

export const holdOf = (documents: Documents, mirror: string): Hold | undefined =>
  readMirrorDocument(documents, mirrorKeys.hold(mirror));

export const mirrorNamed = (documents: Documents, name: string): Mirror | undefined =>
  readMirrorDocument(documents, mirrorKeys.mirror(name));

export const mirrorDocumentsUnder = (documents: Documents, prefix: string) =>
  documents.list(MIRROR_DOCUMENTS).filter(({ key }) => key.startsWith(prefix));

export const mirrorsOf = (documents: Documents): Mirror[] =>
  mirrorDocumentsUnder(documents, MIRROR).map(({ json }) => JSON.parse(json));
