/** The settings with which an app's clients connect to this node. */

import { formatHostPort, parseHostPort } from '../../base/host-port.ts';
import type { AppDetails } from '../../model/budgets/app.ts';
import { type ListenerStatus, openListeners } from '../../model/listeners.ts';
import { tlsOf } from '../../settings/auth.ts';
import { splitList } from '../../settings/parsers.ts';
import type { Settings } from '../../settings/settings.ts';

/** @param reachedAt the host by which the caller knows this node. */
export function connectionsOf(
  app: string,
  settings: Settings,
  listeners: readonly ListenerStatus[],
  reachedAt: string,
): AppDetails['connections'] {
  const open = new Map(openListeners(listeners).map((listener) => [listener.name, listener]));
  const mechanisms = splitList(settings['auth.mechanisms']);
  const entry = (
    protocol: string,
    advertised: { host: string; port?: number | undefined } | null | undefined,
    describe: (address: string, tls: boolean) => Record<string, string>,
  ): AppDetails['connections'] => {
    const secure = open.get(`${protocol}_tls`);
    const listener = secure ?? open.get(protocol);
    if (listener === undefined) return [];
    const host = advertised?.host || (['0.0.0.0', '::'].includes(listener.host) ? reachedAt : listener.host);
    const tls = secure !== undefined || tlsOf(settings, protocol.replace('_grpc', '')) !== undefined;
    return [{ protocol, settings: describe(formatHostPort(host, advertised?.port ?? listener.port), tls) }];
  };
  const rocketmq = parseHostPort(settings['rocketmq.advertised']);
  const signed = (tls: boolean) => ({ tls: String(tls), accessKey: app, namePrefix: `${app}%` });
  return [
    entry('native', parseHostPort(settings['native.advertised']), (address, tls) => ({
      server: `${tls ? 'tls://' : ''}${address}`,
      user: app,
    })),
    entry('kafka', parseHostPort(settings['kafka.advertised']), (address, tls) => ({
      'bootstrap.servers': address,
      'security.protocol': tls ? 'SASL_SSL' : 'SASL_PLAINTEXT',
      'sasl.mechanism': mechanisms.find((name) => name.startsWith('SCRAM')) ?? 'PLAIN',
      'sasl.username': app,
    })),
    entry('mqtt', null, (address, tls) => ({
      url: `mqtt${tls ? 's' : ''}://${address}`,
      username: app,
      clientIdPrefix: `${app}.`,
    })),
    entry('amqp', null, (address, tls) => ({ url: `amqp${tls ? 's' : ''}://${address}/${app}`, username: app })),
    entry('rocketmq', rocketmq, (address, tls) => ({ nameServer: address, ...signed(tls) })),
    entry('rocketmq_grpc', rocketmq && { host: rocketmq.host }, (address, tls) => ({
      endpoints: address,
      ...signed(tls),
    })),
  ].flat();
}
