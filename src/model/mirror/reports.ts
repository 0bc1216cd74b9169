/** What the requests about mirrors return. Nothing here holds a secret. */
import type { Impact } from '../operations/impact.ts';

/** The first three stop a partition until an operator acts. The others pass once their cause does. */
export type MirrorCause =
  | 'overtaken'
  | 'diverged'
  | 'unsupported'
  | 'recreated'
  | 'deleted'
  | 'conflict'
  | 'rights'
  | 'source'
  | 'storage'
  | 'stalled'
  | 'state'
  | 'promotion'
  | 'rehearsal'
  | 'groups'
  | 'acls'
  | 'schemas';

export interface MirrorProblem {
  readonly cause: MirrorCause;
  readonly topic?: string;
  readonly partition?: number;
  readonly message: string;
  /** When it began, in Unix ms. Absent if that is not known. */
  readonly since?: number;
}

export interface MirroredTopic {
  readonly topic: string;
  readonly state: 'copying' | 'stalled' | 'paused' | 'stopped' | 'reversing' | 'promoted';
  readonly partitions: number;
  /** Source offsets that are not copied, as last seen. Null if the source has not been seen since a restart. */
  readonly lagRecords: number | null;
  /** How long ago the source's log ended where the copy ends. */
  readonly lagSeconds: number;
}

/** Records of the old source that the promoted side lacks. */
export interface SetAsideReport {
  readonly topic: string;
  /** The topic that has them now, at their old offsets. */
  readonly into: string;
  readonly records: number;
  readonly partitions: readonly {
    readonly partition: number;
    readonly from: number;
    /** Exclusive. */
    readonly to: number;
    readonly records: number;
    /** The source may have had the records before this offset, and removed them by compaction, retention or erasure. */
    readonly uncertainTo?: number;
  }[];
}

export interface MirrorSummary {
  readonly name: string;
  readonly from: readonly string[];
  /** `stalled`: nothing has failed, but a partition has records at the source and has not advanced for 30 s. */
  readonly state: 'copying' | 'stalled' | 'paused' | 'failing' | 'promoted' | 'rehearsing';
  /** Since when it has been `stalled` or `failing`, in Unix ms. Absent in other states, or if that is not known. */
  readonly stalledSince?: number;
  readonly topicCount: number;
  readonly lagRecords: number | null;
  readonly lagSeconds: number;
  readonly problemCount: number;
}

export interface MirrorStatus extends MirrorSummary {
  readonly selection: {
    readonly topics: readonly string[];
    readonly exclude: readonly string[];
    readonly groups: readonly string[];
  };
  /** The user whose right to alter this cluster the mirror needs. Null if none is recorded. */
  readonly user: string | null;
  readonly tls: boolean;
  /** The SASL mechanism; null without a login. */
  readonly mechanism: string | null;
  readonly acls: boolean;
  readonly schemasUrl: string | null;
  readonly bytesPerSecond: number;
  /** Unix ms. Null if the source has not been seen since a restart. */
  readonly sourceSeenAt: number | null;
  /** When the source had the oldest state that a promotion would use, in Unix ms. Null if none is copied. */
  readonly stateAt: number | null;
  readonly stateAgeSeconds: number | null;
  /** The topics whose missing records keep the state that uses them at `stateAt`. Other state is younger. */
  readonly stateHeldBy?: readonly string[];
  /** When the source had the oldest group offsets that are in effect here, in Unix ms. Null if that is not known. */
  readonly offsetsAt?: number | null;
  readonly offsetsAgeSeconds?: number | null;
  /** The topics whose missing records keep later offsets from taking effect. */
  readonly offsetsHeldBy?: readonly string[];
  readonly topics: readonly MirroredTopic[];
  /** At most 200 problems and notes are listed. */
  readonly problems: readonly MirrorProblem[];
  /** What is deliberately not copied, such as a setting that has no equivalent. */
  readonly notes: readonly string[];
  readonly setAside: readonly SetAsideReport[];
  readonly lastPromotion?: PastPromotion;
  /** Set during a rehearsal. `copiedAt` is when the source had what the copy has. Both times are in Unix ms. */
  readonly rehearsal?: { readonly since: number; readonly copiedAt: number; readonly copyAgeSeconds: number };
  /** Only in the result of a reverse, a rewind or the end of a rehearsal. */
  readonly impact?: Impact;
}

/** When the source had no more than was promoted, in Unix ms. A promotion that an earlier release has stored has neither. */
export interface PromotedTimes {
  readonly recordsAt?: number | null;
  readonly offsetsAt?: number | null;
}

/** What a promotion has left behind. It is stored before the topics become writable, so it survives an interruption. */
export interface PastPromotion extends PromotedTimes {
  /** Unix ms. */
  readonly at: number;
  /** False if the source was not asked at the end, or had diverged, so that more may be missing. */
  readonly complete: boolean;
  /** The source may have had other records at copied offsets, which `missing` does not list. */
  readonly diverged?: boolean;
  readonly sourceSeenAt: number | null;
  readonly stateAt: number | null;
  /** Descriptions of offsets and of state; at most 200 in each list. */
  readonly missing: readonly string[];
  readonly notCopied: readonly string[];
  readonly notes: readonly string[];
}

export interface VerifiedTopic {
  readonly topic: string;
  /** The records that are equal on both sides. */
  readonly records: number;
  /** Source offsets beyond the end of the copy. */
  readonly behind: number;
  /** The first difference of each partition that has one. */
  readonly differences: readonly { readonly partition: number; readonly offset: number; readonly message: string }[];
}

/** What a mirror has beside the records. */
export interface CopiedState {
  /** When the source had this state, in Unix ms. Null if none is copied. */
  readonly stateAt?: number | null;
  /** Descriptions of queues, virtual hosts, MQTT state, scheduled messages and settings; at most 200 in each list. */
  readonly copied?: readonly string[];
  readonly notCopied?: readonly string[];
}

export interface MirrorVerification extends CopiedState {
  /** How the state, group offsets, topic settings, ACL rules and schemas differ from the source's. */
  readonly stateDifferences?: readonly string[];
  /** The group offsets and the state that lag behind the source's. */
  readonly behind?: readonly string[];
  /** What could not be compared, and why. */
  readonly notCompared?: readonly string[];
  /** All was compared, and nothing differs but by lag. */
  readonly equal: boolean;
  readonly topics: readonly VerifiedTopic[];
}

/** What `skipMissing` has given up in a partition: `offsets` of those from `from` up to, but not including, `to`. */
export interface Skipped {
  readonly from: number;
  readonly to: number;
  readonly offsets: number;
}

export interface PromotedTopic {
  readonly topic: string;
  /** `end` is where the copy ends. `sourceEnd` is as last seen, or null if it is unknown. */
  readonly partitions: readonly {
    readonly partition: number;
    readonly end: number;
    readonly sourceEnd: number | null;
    readonly skipped?: Skipped;
  }[];
  /** Source offsets that are known not to be copied. */
  readonly missing: number;
}

/** Each entry starts with `TOPIC/PARTITION: `. */
export const missingOffsets = (topics: readonly PromotedTopic[]): string[] =>
  topics.flatMap(({ topic, partitions }) =>
    partitions.flatMap(({ partition, end, sourceEnd, skipped }) =>
      [
        skipped && `${skipped.offsets} skipped offsets between ${skipped.from} and ${skipped.to - 1}`,
        sourceEnd === null ? `any offsets from ${end} on` : sourceEnd > end && `offsets ${end} to ${sourceEnd - 1}`,
      ].flatMap((what) => (what ? `${topic}/${partition}: ${what}` : [])),
    ),
  );

/** The result of a dry run. A real run that concerns any topic has it too. */
export interface MirrorPreview {
  readonly impact: Impact;
}

export interface MirrorPromotion extends CopiedState, PromotedTimes, Partial<MirrorPreview> {
  /** Set if no topic was left to promote. */
  readonly lastPromotion?: PastPromotion;
  readonly topics: readonly PromotedTopic[];
  /** The topics whose reversal is abandoned. They keep what they had, so the times and the state do not describe them. */
  readonly abandoned?: readonly string[];
  /** False if the source could not be asked at the end, or has diverged, so that more may be missing. */
  readonly complete: boolean;
  /** The source may have other records at copied offsets. Those are missing too, but are not listed or counted. */
  readonly diverged?: boolean;
  readonly sourceSeenAt: number | null;
  readonly notes: readonly string[];
}

export interface MirrorResults {
  readonly list: readonly MirrorSummary[];
  readonly status: MirrorStatus;
  readonly create: MirrorStatus;
  readonly reverse: MirrorStatus;
  readonly alter: MirrorStatus;
  readonly pause: MirrorStatus;
  readonly resume: MirrorStatus;
  readonly verify: MirrorVerification;
  readonly promote: MirrorPromotion;
  /** The topics that were not promoted. */
  readonly delete: { readonly topics: readonly string[] } & Partial<MirrorPreview>;
  readonly wait: unknown;
}
