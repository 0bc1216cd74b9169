/** Maps the broker configs that `kafka-reassign-partitions --throttle` sets (KIP-73) to move throttles. */
import { failed, ok, type Result } from '../../../model/faults.ts';
import { type MoveThrottle, NO_THROTTLE, type Rate } from '../../../model/metadata/throttles.ts';
import { LONG_MAX, long, restricted } from './config-values.ts';
import { type ConfigEntry, configSources, type DescribedConfig, shown } from './configs.ts';

const RATE = restricted(
  long(0),
  `a whole number from 0 to ${Number.MAX_SAFE_INTEGER - 1}, or ${LONG_MAX}`,
  (value) => value === LONG_MAX || Number(value) < Number.MAX_SAFE_INTEGER,
);
const DIRECTION_OF: ReadonlyMap<string, Rate> = new Map([
  ['leader.replication.throttled.rate', 'send'],
  ['follower.replication.throttled.rate', 'receive'],
  ['replica.alter.log.dirs.io.max.bytes.per.second', 'folders'],
]);
const ABOUT: Readonly<Record<Rate, string>> = {
  send: 'Bytes per second at which the node may send the backlog of partitions that move.',
  receive: 'Bytes per second at which the node may receive the backlog of partitions that move.',
  folders: 'Bytes per second at which partitions may move between data folders. A node has only one.',
};

export const throttleConfigNames: readonly string[] = [...DIRECTION_OF.keys()];

/**
 * Parses the throttles among a change of broker configs; null if there are none.
 * @param node undefined for the default of all brokers.
 */
export function throttleChangeOf(given: readonly ConfigEntry[], node: number | undefined): Result<MoveThrottle | null> {
  let change: MoveThrottle | null = null;
  for (const { name, value } of given) {
    const direction = DIRECTION_OF.get(name);
    if (direction === undefined) continue;
    const text = value === null ? null : RATE.normalize(value.trim());
    if (text === undefined)
      return failed('INVALID_REQUEST', `${name} must be ${RATE.allowed}, got ${shown(value ?? '')}`);
    const rate = text === null ? NO_THROTTLE : Math.min(Number(text), Number.MAX_SAFE_INTEGER);
    change = { ...(change ?? (node === undefined ? {} : { node })), [direction]: rate };
  }
  return ok(change);
}

/** As in Kafka, these configs are described only while they are set. */
export function showThrottles(throttles: readonly MoveThrottle[], node: number | undefined): DescribedConfig[] {
  const applicable = throttles.filter((throttle) => [undefined, node].includes(throttle.node)).toReversed();
  return [...DIRECTION_OF].flatMap(([name, direction]) => {
    const synonyms = applicable.flatMap(({ node: own, [direction]: rate }) => {
      const source = own === undefined ? configSources.altered : configSources.alteredHere;
      return rate === undefined
        ? []
        : [{ name, value: rate === Number.MAX_SAFE_INTEGER ? LONG_MAX : `${rate}`, source }];
    });
    return synonyms[0] === undefined ? [] : [{ ...synonyms[0], synonyms, type: RATE.type, about: ABOUT[direction] }];
  });
}
