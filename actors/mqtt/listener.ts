/** Creates the handlers of MQTT connections, and limits the rate at which they are accepted. */
import type { MqttOptions } from '../../src/model/mqtt/options.ts';
import type { PushProtocol } from '../connection/push-connection.ts';
import { MqttConnection } from './connection.ts';
import { RetainedGate } from './retained-gate.ts';

/** @param shards the number of shards that accept connections. */
export function mqttProtocol(options: () => MqttOptions, shards: number): PushProtocol {
  let tokens = Number.POSITIVE_INFINITY;
  let refilledAt = 0;
  const gate = new RetainedGate();
  return {
    createHandler: (connection) => new MqttConnection(connection, options(), gate),
    admits(now) {
      const perSecond = Math.ceil(options().connectionsPerSecondMax / shards);
      if (perSecond === 0) return true;
      tokens = Math.min(perSecond, tokens + ((now - refilledAt) * perSecond) / 1_000);
      refilledAt = now;
      if (tokens < 1) return false;
      tokens--;
      return true;
    },
  };
}
