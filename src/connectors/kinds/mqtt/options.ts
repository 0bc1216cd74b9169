/** The options of an MQTT bridge, and the mapping of names between its two sides. */
import { filterMatches, isTopicName, parseFilter } from '../../../model/mqtt/topics.ts';
import { matching, oneOf, type Parser, text } from '../../../settings/parsers.ts';
import { type OptionsOf, optional } from '../../kind.ts';
import { checkQuery, connectionOptions, eachUrl } from '../brokers/options.ts';

const FILTERS_MAX = 100;

export const topicName = matching(
  'an MQTT topic name without wildcards',
  (given) => isTopicName(given) && given.length < 10_000,
);

const filters: Parser<readonly string[]> = {
  allowed: `an MQTT topic filter such as sensors/#, without $share, or a list of up to ${FILTERS_MAX}`,
  parse: (given) => {
    const list = [given].flat();
    const isValid = (one: unknown) =>
      typeof one === 'string' && parseFilter(one)?.kind === 'plain' && topicName.parse(one.replace(/[+#]/g, 'x'));
    return list.length > 0 && list.length <= FILTERS_MAX && list.every(isValid) ? (list as string[]) : undefined;
  },
};

export const BRIDGE_OPTIONS = {
  ...connectionOptions('mqtt', 'mqtts', 'ws', 'wss'),
  version: optional(oneOf('5', '3.1.1'), '5'),
  clientId: optional(text),
  topics: optional(filters, ['#']),
  localPrefix: optional(topicName, ''),
  remotePrefix: optional(topicName, ''),
};

export type BridgeOptions = OptionsOf<typeof BRIDGE_OPTIONS>;

export const checkMqttUrl = (options: BridgeOptions): string | undefined =>
  eachUrl(options)
    .map(({ url }) => checkQuery(url, new URL(url).protocol.startsWith('ws') ? undefined : { clientId: /./ }))
    .find(Boolean);

/** The first URL stands for the other broker, whichever of its nodes is reached. */
export const firstUrlOf = ({ url }: BridgeOptions): URL => new URL([url].flat()[0] as string);

/** A prefix is whole levels, with or without its last slash. */
export const levelsOf = (prefix: string): string => (prefix === '' || prefix.endsWith('/') ? prefix : `${prefix}/`);

/** Replaces the prefix `from` with `to`. Returns null if the bridge does not cover the name. */
export function mapName(name: string, from: string, to: string, topics: readonly string[]): string | null {
  const prefix = levelsOf(from);
  const isCovered = name.startsWith(prefix) && topics.some((filter) => filterMatches(prefix + filter, name));
  return isCovered ? levelsOf(to) + name.slice(prefix.length) : null;
}
