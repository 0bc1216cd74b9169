/** A node with accounts and TLS on every kind of listener, which lasts as long as the importing test file. */
import test from 'ava';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { missing } from '../optional.ts';
import { PASSWORD, secureNode } from '../secure-node.ts';
import { shardsOr } from '../shards.ts';

export const hasQuic = missing('quic') === null;
export const port = await freePorts();
export const mqttPort = await freePorts();
export const secure = await secureNode({
  shards: shardsOr(2),
  'mqtt.port': 0,
  'mqtt.wsPort': mqttPort,
  'mqtt.quicPort': hasQuic ? mqttPort : 0,
  'native.wsPort': port,
  'native.quicPort': hasQuic ? port : 0,
});
export const { access, admin, open, addUser, tls } = secure;
export const root = { user: 'admin', password: PASSWORD };
export const order = { topic: 'orders', value: 'first' };
await admin.producer().send(order);
export const DENIED = { code: 'TOPIC_DENIED' };

test.after.always(() => secure.stop());
