/** Maps each listener to its protocol. They load in the background, so that startup does not wait. */

import type { LoadProtocol, ProtocolSetup } from '../actors/listener.ts';
import type { AmqpOptions } from './model/amqp/options.ts';
import type { ListenerName } from './model/listeners.ts';
import type { MqttOptions } from './model/mqtt/options.ts';
import type { RocketmqOptions } from './model/rocketmq.ts';

const lazy =
  (load: () => Promise<ProtocolSetup>): LoadProtocol =>
  (done) =>
    void load().then(done, done);

/** @param accepting the number of shards that accept connections. */
export function protocolLoaders(
  mqttOptions: MqttOptions,
  amqpOptions: AmqpOptions,
  rocketmqOptions: RocketmqOptions,
  accepting: number,
): Record<ListenerName, LoadProtocol> {
  const mqtt = (shards: number): LoadProtocol =>
    lazy(async () => {
      const { mqttProtocol } = await import('../actors/mqtt/listener.ts');
      return () => mqttProtocol(mqttOptions, shards);
    });
  const rocketmq = (dialect: 'remoting' | 'grpc'): LoadProtocol =>
    lazy(async () => {
      const { rocketmqProtocol } = await import('../actors/rocketmq/listener.ts');
      const tools = await import('./compression/rocketmq.ts');
      return () => rocketmqProtocol(dialect, rocketmqOptions, tools);
    });
  const native = lazy(async () => (await import('../actors/listener/native.ts')).nativeSessionFactory);
  return {
    native,
    native_ws: native,
    native_quic: native,
    kafka: lazy(async () => (await import('../actors/listener/kafka.ts')).kafkaSessionFactory),
    outside: lazy(async () => (await import('../actors/listener/kafka.ts')).outsideSessionFactory),
    mqtt: mqtt(accepting),
    mqtt_ws: mqtt(accepting),
    mqtt_quic: mqtt(1),
    rocketmq: rocketmq('remoting'),
    rocketmq_grpc: rocketmq('grpc'),
    amqp: lazy(async () => {
      const { AmqpConnection } = await import('../actors/amqp/connection.ts');
      return () => ({ createHandler: (link) => new AmqpConnection(link, amqpOptions) });
    }),
  };
}
