/** How a topic is tied to its mirror, and what that forbids. Part of the catalog's format. */
import { type Fault, fault } from '../faults.ts';
import type { Epoch, PartitionId, TopicId } from '../ids.ts';

export const MIRROR_DOCUMENTS = 'mirrors';

/**
 * `copying`: follows the source. `reversing`: is frozen until a copy replaces it. `aside`: is being filled with records
 * of another local topic. `promoted`: an ordinary topic that remembers its source.
 */
export const LINK_STATES = ['copying', 'reversing', 'aside', 'promoted'] as const;

export interface MirrorLink {
  /** The mirror's name, and its id, which a later mirror of the same name does not share. */
  readonly name: string;
  readonly id: string;
  readonly state: (typeof LINK_STATES)[number];
  /** The Kafka topic id at the source, in hex. All zeros if the source has no topic ids. */
  readonly sourceTopic: string;
}

/**
 * The link as the catalog stores it. Clients do not get these members.
 * @hidden
 */
export interface StoredLink extends MirrorLink {
  /** Marks a replacement, which has a hidden name until it takes over that of the topic that it replaces. */
  readonly replaces?: {
    readonly topic: TopicId;
    readonly name: string;
    /** The settings that take effect only with that name. */
    readonly withheld: {
      readonly mqttPrefix?: string;
      readonly amqpExchange?: string;
      readonly amqpVhost?: string;
      readonly archive?: boolean;
    };
  };
  /** Marks a topic that is restored with its consumers. It has a hidden name until their state is in place. */
  readonly restores?: {
    readonly name: string;
    /** The settings that take effect only with that name. */
    readonly withheld: NonNullable<StoredLink['replaces']>['withheld'] & {
      readonly retentionMs: number;
      readonly retentionBytes: number;
    };
    /** Where the backup's records end in each partition. */
    readonly ends: readonly number[];
  };
  /** Of a frozen topic: the link that it gets back if its replacement is abandoned. */
  readonly previous?: MirrorLink;
  /** The topic is promoted only for a rehearsal. */
  readonly isTrial?: true;
}

/** Whether the mirror has frozen one of its own copies, promoted or not, instead of the old source's topic. */
export const isRewound = (link: StoredLink | undefined): boolean =>
  link?.state === 'reversing' && link.previous?.id === link.id;

/**
 * The leader epoch of every copied batch. The replicas of a copy can differ only in length, so the longest log wins a
 * recovery, and a new leader commits it without an epoch marker, which would take a source record's offset.
 */
export const COPY_EPOCH = 0 as Epoch;

/** Only the mirror appends to the topic. */
export const isCopy = (link: MirrorLink | undefined): boolean => link?.state === 'copying' || link?.state === 'aside';

export const isReadOnly = (link: MirrorLink | undefined): link is MirrorLink =>
  link !== undefined && link.state !== 'promoted';

const RESTORE = 'restore-';

/** A single topic is restored like one that is set aside, under a link that belongs to no mirror. */
export const restoreLink = (backup: string): MirrorLink => ({
  name: RESTORE + backup,
  id: RESTORE + backup,
  state: 'aside',
  sourceTopic: '',
});

export const isRestoreId = (id: string): boolean => id.startsWith(RESTORE);

export const isRestoreLink = (link: MirrorLink | undefined): boolean => link !== undefined && isRestoreId(link.id);

/** The fault for a client's write to the topic, or null if it is writable. */
export function writeRefusal({ name, mirror }: { readonly name: string; readonly mirror?: MirrorLink }): Fault | null {
  if (!isReadOnly(mirror)) return null;
  if (isRestoreLink(mirror))
    return {
      ...fault(
        'TOPIC_DENIED',
        `topic ${name} is read-only until it is restored from backup ${mirror.id.slice(RESTORE.length)}`,
      ),
      hint: 'If "callboard backup restore" was interrupted, repeat it, or delete the topic.',
    };
  return {
    ...fault('TOPIC_DENIED', `topic ${name} is read-only, because the mirror ${mirror.name} writes it`),
    hint: `Write to the source, or make the topic writable with "callboard mirror promote ${mirror.name}".`,
  };
}

/** The read-only Kafka config with which a topic tells a mirror in another cluster its link: `STATE SOURCE_TOPIC`. */
export const LINK_CONFIG = 'callboard.mirror';

export const linkText = ({
  state,
  sourceTopic,
  isTrial,
}: Pick<StoredLink, 'state' | 'sourceTopic' | 'isTrial'>): string => `${isTrial ? 'rehearsing' : state} ${sourceTopic}`;

/** Stands in a committed offset's leader epoch while the offset is the source's, and no local client has replaced it. */
export const MIRRORED_COMMIT = -2;

/**
 * What a copy remembers of its source, if that is a Callboard cluster.
 * @hidden
 */
export interface TopicOrigin {
  /** The ids at the source. */
  readonly topic: TopicId;
  readonly partitions: readonly PartitionId[];
  /** When the source created the topic. Unlike its Kafka topic id, that survives a restore into another cluster. */
  readonly createdAt?: number;
  /** The source's version of the topic, as last copied. */
  readonly version?: number;
  /** The id of each partition in the cluster that created it. */
  readonly firstIds: readonly PartitionId[];
  /** The settings and attachments that follow the source, beside those that always do. */
  readonly followed: readonly string[];
  /** The groups of the source's plugins that read the topic. The same plugins here wait for the promotion. */
  readonly consumers?: readonly string[];
  /** The plugins that intercept the topic at the source. A source of 0.6.0 does not report them. */
  readonly interceptors?: readonly string[];
  /** The source keeps the topic only in memory, so nothing durable rests on its records. */
  readonly isInMemory?: boolean;
  /** Set by the promotion: where the copied records end in each partition. */
  readonly copiedTo?: readonly number[];
  /** Set with it: the checksum of each partition's last copied batch with records, or -1 if it has none. */
  readonly lastChecksums?: readonly number[];
  /** Set by the promotion, in Unix ms. */
  readonly promotedAt?: number;
  /** The promotion waited until the source was idle, so no transaction is copied in part. */
  readonly wasPlanned?: boolean;
  /** It replaced a topic whose queues and sessions the source had adopted, so those that are left here are outdated. */
  readonly hasReturned?: boolean;
  /** Set by a promotion that has adopted the source's state: how far it had the logs of the schedulers. */
  readonly adoptedTo?: readonly (readonly [PartitionId, number])[];
  /** Set with it if the copy had reached that state: what goes on writing to the topic here. The lists may be cut short. */
  readonly adopted?: {
    /** How many messages clients had ever scheduled for it. */
    readonly scheduled: number;
    /** The names of its repeating messages. */
    readonly repeats: readonly string[];
    /** The queues whose dead letters it takes, as `TOPIC/QUEUE`. */
    readonly queues: readonly string[];
  };
}

/** The names of a mirror's hidden topics start with this. In that of the source's state, the mirror's id follows. */
export const STATE_TOPIC = '__callboard_mirror_';

export const replacementNameOf = (replaced: TopicId): string => `${STATE_TOPIC}for_${replaced}`;

export const isStateTopic = (name: string): boolean => name.startsWith(STATE_TOPIC);
