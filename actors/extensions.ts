/** The extensions of the queue coordinator. Their names are part of the storage format. */
import type { ExtensionName } from '../src/model/metadata/state-kinds.ts';
import { AmqpExtension } from './amqp/coordinator/extension.ts';
import { MqttExtension } from './mqtt/coordinator/extension.ts';
import type { ExtensionFactory } from './queue-coordinator/extension.ts';
import { STATISTICS } from './rocketmq/contract.ts';
import { RocketmqRegistry } from './rocketmq/registry.ts';
import { RocketmqStatistics } from './rocketmq/statistics.ts';

export const EXTENSIONS: Readonly<Record<string, ExtensionFactory>> = {
  mqtt: (host) => new MqttExtension(host),
  amqp: (host) => new AmqpExtension(host),
  rocketmq: (host) => new RocketmqRegistry(host),
  [STATISTICS]: (host) => new RocketmqStatistics(host),
} satisfies Record<ExtensionName, ExtensionFactory>;
