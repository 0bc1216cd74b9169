/**
 * What this release can do that the previous one would mishandle. Each such feature waits until every node has its level.
 * A release adds at most one level and one format.
 */

/** The level of the previous release, which is the oldest that can share a cluster with this one. */
export const PREVIOUS_LEVEL = 10;
export const FEATURE_LEVEL = 11;
/** The format to which a start raises a data folder. The previous release reads it too. */
export const STARTED_FORMAT = 10;
/** The highest format that this release reads. A folder gets it before the first logged commit. */
export const FOLDER_FORMAT = 11;

const FEATURES = {
  /** The previous release would ignore the fields with which nodes ask each other to keep messages. */
  safeDefaults: 11,
  /** Its controller and schedulers would ignore `ifVersion`. */
  conditions: 11,
  /** It would go on serving a deleted archive, and its controller would never remove the objects. */
  archiveEdits: 11,
  /** Its transaction coordinators would ignore the batches and offsets in a decision. */
  loggedCommits: 11,
  /** It has no mailboxes. */
  directReplies: 11,
  /** It would run the keyed actors of an app with all rights. */
  ownedActors: 11,
} as const;

/** Whether every node of the cluster has the feature. */
export const supports = (cluster: { readonly featureLevel: number }, feature: keyof typeof FEATURES): boolean =>
  cluster.featureLevel >= FEATURES[feature];

export const tooOldToRoll = (nodes: readonly number[]): string =>
  `${nodes.length > 1 ? 'nodes' : 'node'} ${nodes.join(', ')} last ran a release before 0.6.0, and a cluster can be ` +
  'upgraded one node at a time only from 0.6.0. Stop all nodes, install the new release on each, and start them. ' +
  'If an old node is gone for good, remove it instead, and restart the upgraded nodes. ' +
  'See docs/guides/upgrading.md#from-an-older-release';

export const tooOldToJoin = (node: number): string =>
  `node ${node} runs a release before 0.6.0, which cannot join this cluster; install the release of the other nodes on it`;

export const FORMATS_DOCUMENTS = 'formats';

/** The steps towards format 11, as keys in {@link FORMATS_DOCUMENTS}. Part of the storage format. */
export const FORMAT_11 = {
  /** Every node must raise its folder, and the previous release can no longer join. */
  requested: '11/requested',
  /** The folder that a cluster node has registered is raised. */
  raised: (directory: string) => `11/raised/${directory}`,
  /** All folders are raised, so the transaction logs may hold logged commits. */
  inUse: '11/logged-commits',
} as const;

/** The keys in {@link FORMATS_DOCUMENTS}, each of which stands for a kind of data. Part of the storage format. */
export const FORMAT_MARKERS: readonly string[] = [
  '3/hash-exchanges',
  '3/held-messages',
  'packed-retained',
  '4/repeats-and-ids',
  '5/mirrors',
  '5/value-filters',
  '7/spilling',
  '7/mirror-state',
  '7/single-sign-on',
  '7/queue-limits',
  '7/sealed-options',
  '7/single-messages',
  '7/apps',
  '8/owned-jobs',
  '8/erasure',
  '9/dated-jobs',
  '10/replacements',
  '10/undo',
  '10/protection',
  '10/retired-vhosts',
  '10/actor-records',
];
