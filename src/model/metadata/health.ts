/** The ways in which a running cluster node can be unable to do its job. The names are stored and shown to operators. */

/** What the controller records about a node, which then leads only the partitions that no other node can. */
export const IMPAIRMENTS = {
  'disk-stalled': 'its disk does not complete writes in time',
  'disk-failing': 'writes to its disk fail',
  'disk-full': 'its disk is nearly full',
  'disk-slow': 'its disk is very slow',
  'metadata-stale': 'it does not keep up with the metadata log',
  'link-broken': 'it cannot reach another live node',
} as const;

/** Why a node sends its clients to the other nodes. */
export const OUTAGES = {
  ...IMPAIRMENTS,
  'cut-off': 'the controller cannot reach it',
  joining: 'it has not joined its cluster',
  removed: 'it has been removed from the cluster',
  'no-quorum': 'it reaches neither a controller nor a majority of the nodes',
  'old-release':
    'it reaches no majority of the nodes, one of which last ran a release before 0.6.0; see docs/guides/upgrading.md#from-an-older-release',
} as const;

export type Impairment = keyof typeof IMPAIRMENTS;
export type Outage = keyof typeof OUTAGES;
export const OUTAGE_CAUSES = Object.keys(OUTAGES) as Outage[];

/** A node in this state cannot serve any client, whether or not the controller knows. A full disk still serves reads. */
export const isDisabling = (cause: Outage | undefined): boolean =>
  cause === 'disk-stalled' || cause === 'disk-failing' || cause === 'metadata-stale';

/** Whether the node can store replicas and serve clients as usual, even if it should not lead. */
export const isUsable = (cause: Impairment | undefined): boolean => cause === undefined || cause === 'disk-slow';

/** A newer node may report a cause that this release has no text for. */
export const describeOutage = (cause: string): string => OUTAGES[cause as Outage] ?? cause;
