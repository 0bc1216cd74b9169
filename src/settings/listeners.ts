/** The settings that add listeners to a protocol or put a proxy in front, and which listeners a node opens. */
import { parseRange } from '../base/address-range.ts';
import { LISTENERS, type Listener, PLAIN_TWINS, usesQuic } from '../model/listeners.ts';
import {
  boolean,
  integer,
  list,
  listOf,
  type Refuse,
  type Rule,
  type SettingsOf,
  setting,
  splitList,
} from './parsers.ts';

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
const OVER_HTTP = [...LISTENERS.filter(({ port }) => /\.wss?Port$/.test(port)).map(({ name }) => name), 'admin'];
const FORWARDING_HEADERS = ['x-forwarded-for', 'x-forwarded-proto', 'forwarded'];
/** The address comes from one header only, because a proxy passes on the one that it does not set. */
const HEADER_CHOICES = ['forwarded', 'x-forwarded-for', 'x-forwarded-for,x-forwarded-proto'];
const PROXY_LISTS = [
  'proxy.listeners',
  'proxy.httpListeners',
  'proxy.tlsListeners',
  'proxy.certificateListeners',
] as const;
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
    listOf(PROXIED),
    '',
  ),
  'proxy.addresses': setting(
    "The proxies' addresses. Other peers connect directly, and their PROXY and forwarding headers never count.",
    list('IP addresses and CIDR ranges', (range) => parseRange(range) !== null && !range.includes('%')),
    '',
  ),
  'proxy.httpListeners': setting(
    'Listeners behind an HTTP proxy that names each client in proxy.headers.',
    listOf(OVER_HTTP),
    '',
  ),
  'proxy.headers': setting(
    'The forwarding headers that the HTTP proxy sets in every request. All others are ignored.',
    list(FORWARDING_HEADERS.join(', '), (name) => FORWARDING_HEADERS.includes(name.toLowerCase())),
    '',
  ),
  'proxy.tlsListeners': setting(
    'Listeners whose proxy accepts only TLS, so that its connections count as encrypted.',
    listOf(PROXIED),
    '',
  ),
  'proxy.certificateListeners': setting(
    "Those of proxy.listeners that take the name in a client's certificate from the proxy that has verified it.",
    listOf(PROXIED),
    '',
  ),
};

type ListenerSettings = SettingsOf<typeof listenerRules> & { readonly 'tls.cert': string };

export function checkListeners(settings: ListenerSettings, refuse: Refuse<typeof listenerRules>): void {
  const enabled = enabledListeners(settings);
  for (const { name, port } of enabled)
    if (PLAIN_TWINS[name] && settings['tls.cert'] === '') refuse(port as 'mqtt.tlsPort', 'needs tls.cert and tls.key');
  const open = [...enabled.map(({ name }) => name), 'admin'];
  if (PROXY_LISTS.every((key) => settings[key] === '') !== (settings['proxy.addresses'] === ''))
    refuse('proxy.addresses', 'must be set together with proxy.listeners, proxy.httpListeners or proxy.tlsListeners');
  for (const key of PROXY_LISTS)
    for (const name of splitList(settings[key]))
      if (!open.includes(name)) refuse(key, `names ${name}, which is not turned on`);
  for (const name of splitList(settings['proxy.certificateListeners']))
    if (!splitList(settings['proxy.listeners']).includes(name))
      refuse('proxy.certificateListeners', `names ${name}, which is not in proxy.listeners`);
  const headers = splitList(settings['proxy.headers'].toLowerCase()).sort().join();
  if ((settings['proxy.httpListeners'] === '') !== (headers === ''))
    refuse('proxy.headers', 'must be set together with proxy.httpListeners');
  else if (headers !== '' && !HEADER_CHOICES.includes(headers))
    refuse(
      'proxy.headers',
      `must be forwarded, or x-forwarded-for with or without x-forwarded-proto; it is ${headers}`,
    );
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
