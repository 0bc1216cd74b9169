/** The `rocketmq.*` settings. */
import { parseHostPort } from '../base/host-port.ts';
import { KIB, MIB } from '../model/limits.ts';
import { ENVELOPE_BYTES, type RocketmqOptions } from '../model/rocketmq/options.ts';
import { optionalProtocol } from './listeners.ts';
import { bytes, integer, matching, type SettingsOf, setting, text, time } from './parsers.ts';

const delay = time(1, 7 * 24 * 3_600_000);
const parseLevels = (levels: string) =>
  levels
    .trim()
    .split(/[ ,]+/)
    .map((level) => delay.parse(level));

export const rocketmqRules = {
  'rocketmq.enabled': optionalProtocol('RocketMQ'),
  'rocketmq.host': setting('Address that RocketMQ listens on.', text, '127.0.0.1'),
  'rocketmq.port': setting(
    'Name server and broker port for RocketMQ remoting clients; 0 picks a free one.',
    integer(0, 65_535),
    9876,
  ),
  'rocketmq.grpcPort': setting('Port for RocketMQ 5 gRPC clients, customarily 8081; 0 is off.', integer(0, 65_535), 0),
  'rocketmq.advertised': setting(
    'Broker address in the routes of remoting clients. If empty, the address that the client connected to.',
    matching('empty, HOST or HOST:PORT', (given) => given === '' || parseHostPort(given) !== undefined),
    '',
  ),
  'rocketmq.clusterName': setting(
    'Cluster name that RocketMQ clients and mqadmin see.',
    matching('1 to 100 letters, digits, underscores or hyphens', (given) => /^[\w-]{1,100}$/.test(given)),
    'DefaultCluster',
  ),
  'rocketmq.bodyBytesMax': setting(
    'Maximum size of a RocketMQ message body or batch after decompression. A node with little memory lowers it.',
    bytes(KIB, 7 * MIB),
    4 * MIB,
  ),
  'rocketmq.delayLevels': setting(
    'The delays of the RocketMQ delay levels. Retries start at the third.',
    matching('times of up to 7d, separated by spaces', (given) => !parseLevels(given).includes(undefined)),
    '1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h',
  ),
};

export function rocketmqOptionsOf(
  settings: SettingsOf<typeof rocketmqRules> & {
    readonly 'topics.autoCreate': boolean;
    readonly 'rocketmq.vipPort': number;
  },
  batchBytesLimit: number,
): RocketmqOptions {
  return {
    advertised: parseHostPort(settings['rocketmq.advertised']),
    vipPort: settings['rocketmq.vipPort'],
    clusterName: settings['rocketmq.clusterName'],
    bodyBytesMax: Math.min(settings['rocketmq.bodyBytesMax'], batchBytesLimit - ENVELOPE_BYTES),
    delayLevelsMs: parseLevels(settings['rocketmq.delayLevels']) as number[],
    autoCreate: settings['topics.autoCreate'],
  };
}
