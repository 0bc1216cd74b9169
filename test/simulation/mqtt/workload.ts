/** The MQTT workload: QoS 1 and 2, shared subscriptions, retained values, takeovers, wills and order across partitions. */
import { mqttProtocol } from '../../../actors/mqtt/listener.ts';
import { mqttOptionsOf } from '../../../src/settings/mqtt.ts';
import { type ClusterWorkload, SKIPPED } from '../cluster/workload.ts';
import { MQTT_PORT } from './client.ts';
import { deliveries } from './deliveries.ts';
import { changingFilters } from './filters.ts';
import { races, relay, returns, widening } from './order.ts';
import { retained } from './retained.ts';
import { steady } from './steady.ts';
import { takeover } from './takeover.ts';
import { wills } from './wills.ts';

export const mqtt: ClusterWorkload = {
  name: 'mqtt',
  settings: { 'mqtt.enabled': true, 'mqtt.qos0': 'memory' },
  listeners: [
    {
      name: 'mqtt',
      port: MQTT_PORT,
      setup: (settings) => (init) => {
        const options = mqttOptionsOf(settings, init.batchBytesLimit as number);
        return mqttProtocol(() => options, 1);
      },
    },
  ],
  actors: /^(produce|queue-coordinator|batcher|distributor|mqtt-relay|push-connection)\//,
  crashPoints: {
    moveFinished: 0.01,
    'mqtt.received': 0.01,
    'mqtt.released': 0.01,
    'mqtt.inflight': 0.005,
    'mqtt.retained': 0.02,
    'mqtt.willEnded': 0.05,
  },
  marks: [
    'mqtt: QoS 1 message',
    'mqtt: QoS 2 message',
    'mqtt: shared message',
    'mqtt: resumed session',
    'mqtt: retained value',
    'mqtt: takeover',
    'mqtt: published will',
    'mqtt: cancelled will',
    'mqtt: widened topic',
    'mqtt: relayed message',
    'mqtt: will before a return',
    'mqtt: farewell before a return',
    'mqtt: contested retained value',
    'mqtt: message on a steady connection',
    'mqtt: relayed QoS 0 message',
    'mqtt: message for a new filter',
    SKIPPED,
  ],
  *start(run) {
    return {
      widening: yield* widening(run),
      deliveries: yield* deliveries(run),
      wills: yield* wills(run),
      relay: yield* relay(run),
      returns: yield* returns(run),
      'retained races': yield* races(run),
      'retained values': retained(run),
      'steady connections': steady(run),
      'changing filters': changingFilters(run),
      takeovers: takeover(run),
    };
  },
};
