/** The nodes, accounts and resources with which one seed runs. */
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { ALL_TOPICS, TOPICS } from './consumers.ts';

/** What the caller of the test chooses. */
export interface Sites {
  /** Three nodes with accounts, instead of one. */
  readonly isCluster: boolean;
  readonly shards: number;
  /** A second site of the same kind mirrors the first. */
  readonly hasStandby?: boolean;
}

export interface Layout extends Sites {
  /** The names with the app's prefix belong to an app, whose user consumes them and issues the commands on them. */
  readonly isApp: boolean;
  /** What is nearly used up from the first step on. Writes still succeed. */
  readonly shortage: 'disk' | 'memory' | undefined;
  readonly tiered: readonly string[];
  readonly archived: readonly string[];
}

const SHORTAGES = [undefined, undefined, 'disk', undefined, 'memory'] as const;
/** The topic that most kinds of consumer read. */
const SHARED_TOPIC = 'shop.orders';
/** A restore delivers a delayed message again, and a worker creates its job queue's topic with the default settings. */
const NEVER_ARCHIVED = ['shop.reminders', 'shop.mails'];
/** Records leave the local disk within seconds, so a consumer that is behind reads from the store. */
export const TIERED = { tiered: true, localRetentionMs: 1, segmentMs: 1_000 } as const;

/** Any 15 seeds in a row have each combination of an app and a shortage. A mirror's guide assumes neither. */
export function layoutOf(seed: number, sites: Sites): Layout {
  const random = new SeededRandom(seed ^ 0x5a5a5a);
  const some = (topics: readonly string[]): string[] => {
    const certain = topics[random.below(topics.length)];
    return topics.filter((topic) => topic === certain || random.chance(topic === SHARED_TOPIC ? 0.5 : 0.25));
  };
  return {
    ...sites,
    isApp: !sites.hasStandby && seed % 3 === 0,
    shortage: sites.hasStandby ? undefined : SHORTAGES[seed % SHORTAGES.length],
    tiered: some(ALL_TOPICS),
    archived: some(ALL_TOPICS.filter((topic) => !NEVER_ARCHIVED.includes(topic))),
  };
}

export const hasAccounts = ({ isCluster, isApp }: Layout): boolean => isCluster || isApp;

export const settingsOf = ({ tiered, archived }: Layout, topic: string): object => ({
  ...TOPICS[topic],
  ...(tiered.includes(topic) && TIERED),
  ...(archived.includes(topic) && { archive: true }),
});

export const describeLayout = ({ isApp, shortage, tiered, archived }: Layout): string =>
  [isApp && 'as an app', shortage && `with little ${shortage}`, `tiered: ${tiered}`, `archived: ${archived}`]
    .filter(Boolean)
    .join('; ');
