/** A stock client of each protocol, behind one interface. */
import type { Settings } from '../../../src/settings/settings.ts';
import { amqp } from './amqp.ts';
import { kafka } from './kafka.ts';
import { mqtt } from './mqtt.ts';
import { native } from './native.ts';
import { rocketmq } from './rocketmq.ts';

export const STOCK_CLIENTS = { native, kafka, mqtt, amqp, rocketmq };
export type Protocol = keyof typeof STOCK_CLIENTS;
export const PROTOCOLS = Object.keys(STOCK_CLIENTS) as Protocol[];

/** The address of a local node. gRPC needs a host name for TLS. */
export const addressOf = (protocol: Protocol, settings: Partial<Settings>): string =>
  protocol === 'rocketmq' ? `localhost:${settings['rocketmq.grpcPort']}` : `127.0.0.1:${settings[`${protocol}.port`]}`;
