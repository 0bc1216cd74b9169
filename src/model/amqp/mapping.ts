/** The `amqpExchange` and `amqpVhost` topic settings, which decide where the messages of an exchange are stored. */
import { utf8Bytes } from '../../base/text.ts';

/** The `amqpExchange` of a virtual host's own topic. It keeps an older topic of the same name from being adopted. */
export const VHOST_TOPIC_MARK = '$default';

export const AMQP_NAME_RULE = {
  allowed: 'a name of up to 255 bytes, or empty',
  check: (value: unknown): boolean => typeof value === 'string' && utf8Bytes(value) <= 255,
};

interface Mapped {
  readonly amqpExchange?: string;
  readonly amqpVhost?: string;
}

export const vhostOf = ({ amqpVhost }: Mapped): string => amqpVhost || '/';

export const mapsExchange = ({ amqpExchange }: Mapped): boolean => !!amqpExchange && amqpExchange !== VHOST_TOPIC_MARK;

export const isTopicOf = (vhost: string, settings: Mapped): boolean =>
  settings.amqpExchange === VHOST_TOPIC_MARK && vhostOf(settings) === vhost;

export const mapSameExchange = (a: Mapped, b: Mapped): boolean =>
  mapsExchange(a) && a.amqpExchange === b.amqpExchange && vhostOf(a) === vhostOf(b);

export const vhostPrefix = (vhost: string): string => `/${encodeURIComponent(vhost)}/`;

/** The resource on which the policies of a virtual host need rights. */
export const policyScope = (vhost: string) => ({ type: 'queue', name: vhostPrefix(vhost) }) as const;

/** Names a queue or exchange in access rules and metrics. No two virtual hosts share a result. */
export const qualifiedName = (vhost: string, name: string): string =>
  vhost === '/' && name[0] !== '/' ? name : vhostPrefix(vhost) + name;
