/** Maps the broker configs that `kafka-reassign-partitions --throttle` sets (KIP-73) to move throttles. */
import { failed, ok, type Result } from '../../../model/faults.ts';
import { type Direction, type MoveThrottle, NO_THROTTLE } from '../../../model/metadata/throttles.ts';
import { LONG_MAX, long } from './config-values.ts';
import { type ConfigEntry, configSources, type DescribedConfig, shown } from './configs.ts';

const RATE = long(0);
const DIRECTION_OF: ReadonlyMap<string, Direction> = new Map([
  ['leader.replication.throttled.rate', 'send'],
  ['follower.replication.throttled.rate', 'receive'],
]);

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
    const about = `Bytes per second at which the node may ${direction} the backlog of partitions that move.`;
    return synonyms[0] === undefined ? [] : [{ ...synonyms[0], synonyms, type: RATE.type, about }];
  });
}
