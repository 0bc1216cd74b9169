/** The settings that add listeners to a protocol or put a proxy in front, and which listeners a node opens. */
import { parseRange } from '../model/address-range.ts';
import { LISTENERS, type Listener, PLAIN_TWINS, usesQuic } from '../model/listeners.ts';
import { boolean, integer, list, type Rule, type SettingsOf, setting, splitList } from './parsers.ts';

/** With `auto`, a port that is in use causes a warning instead of a failed start. */
type Enabled = boolean | 'auto';
type Values = Readonly<Record<string, unknown>>;

/** Defines `<protocol>.enabled` for a protocol whose default port may belong to another broker on the same host. */
export const optionalProtocol = (title: string): Rule<Enabled> => ({
  ...setting<Enabled>(
    `Serve ${title} clients. With auto, the node starts without the listener if its port is in use.`,
    { allowed: 'true, false or auto', parse: (given) => (given === 'auto' ? given : boolean.parse(given)) },
    'auto',
  ),
  defaultText: 'true if one of its ports is set, false in an embedded node or with another native.port, else auto',
});

const ROCKETMQ_PORT = 9876;
/** RocketMQ's tools derive it from the broker's port. */
const VIP_PORT = ROCKETMQ_PORT - 2;
const PROXIED = [...LISTENERS.map(({ name }) => name as string).filter((name) => !usesQuic(name)), 'admin'];
const port = integer(0, 65_535);

export const listenerRules = {
  'mqtt.tlsPort': setting('Port for MQTT over TLS, customarily 8883; 0 is off. mqtt.port then stays plain.', port, 0),
  'mqtt.wssPort': setting('Port for MQTT over WebSocket and TLS; 0 is off. mqtt.wsPort then stays plain.', port, 0),
  'amqp.tlsPort': setting('Port for AMQP over TLS, customarily 5671; 0 is off. amqp.port then stays plain.', port, 0),
  'rocketmq.vipPort': {
    ...setting(
      "Port of RocketMQ's VIP channel, which its dashboard expects at rocketmq.port minus 2; 0 is off.",
      port,
      0,
    ),
    defaultText: `${VIP_PORT} if it is free and rocketmq.port is ${ROCKETMQ_PORT}, else 0`,
  },
  'proxy.listeners': setting(
    'Listeners behind a proxy that sends the PROXY protocol, version 1 or 2.',
    list(PROXIED.join(', '), (name) => PROXIED.includes(name)),
    '',
  ),
  'proxy.addresses': setting(
    "The proxies' addresses. Other peers connect directly, and cannot send a PROXY header.",
    list('IP addresses and CIDR ranges', (range) => parseRange(range) !== null && !range.includes('%')),
    '',
  ),
};

type ListenerSettings = SettingsOf<typeof listenerRules> & { readonly 'tls.cert': string };

export function checkListeners(
  settings: ListenerSettings,
  refuse: (key: keyof typeof listenerRules, message: string) => void,
): void {
  const enabled = enabledListeners(settings);
  for (const { name, port } of enabled)
    if (PLAIN_TWINS[name] && settings['tls.cert'] === '') refuse(port as 'mqtt.tlsPort', 'needs tls.cert and tls.key');
  if ((settings['proxy.listeners'] === '') !== (settings['proxy.addresses'] === ''))
    refuse('proxy.addresses', 'must be set together with proxy.listeners');
  for (const proxied of splitList(settings['proxy.listeners']))
    if (proxied !== 'admin' && !enabled.some(({ name }) => name === proxied))
      refuse('proxy.listeners', `names ${proxied}, which is not turned on`);
}

export const isOptional = (settings: Values, { protocol, port }: Listener): boolean =>
  settings[`${protocol}.enabled`] === 'auto' || (port === 'rocketmq.vipPort' && settings[port] === VIP_PORT);

export const enabledListeners = (settings: Values): Listener[] =>
  LISTENERS.filter(
    ({ protocol, port }) =>
      settings[`${protocol}.enabled`] !== false && (port === `${protocol}.port` || settings[port] !== 0),
  );

const isUsed = (values: ReadonlyMap<string, unknown>, number: unknown, except = ''): boolean =>
  [...values].some(([key, value]) => key !== except && /port$/i.test(key) && value === number);

/**
 * Resolves the default of each optional protocol. Only the primary node of a host takes default ports: two nodes that
 * start together could otherwise share one through SO_REUSEPORT.
 */
export function defaultOptionalProtocols(
  values: Map<string, unknown>,
  isDefault: (key: string) => boolean,
  isPrimary: boolean,
): void {
  for (const { protocol, port } of LISTENERS) {
    const key = `${protocol}.enabled`;
    if (port !== `${protocol}.port` || values.get(key) !== 'auto' || !isDefault(key)) continue;
    const isTaken = isUsed(values, values.get(port), port);
    if (LISTENERS.some((row) => row.protocol === protocol && !isDefault(row.port))) values.set(key, true);
    else if (!isPrimary || isTaken) values.set(key, false);
  }
  if (isDefault('rocketmq.vipPort') && values.get('rocketmq.port') === ROCKETMQ_PORT && !isUsed(values, VIP_PORT))
    values.set('rocketmq.vipPort', VIP_PORT);
}
