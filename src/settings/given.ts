/** The type of the settings that a program passes to a node. */
import type { ConfiguredPlugin } from './plugins.ts';
import type { Settings } from './settings.ts';

export const LIST_SETTINGS = [
  'native.wsOrigins',
  'admin.allowedHosts',
  'mqtt.wsOrigins',
  'mqtt.rewrite',
  'mqtt.autoSubscribe',
  'amqp.vhosts',
  'proxy.listeners',
  'proxy.addresses',
  'proxy.httpListeners',
  'proxy.headers',
  'proxy.tlsListeners',
  'proxy.certificateListeners',
  'auth.mechanisms',
  'auth.superusers',
  'auth.encryptionKeys',
  'tls.except',
  'oidc.portalUrls',
  'oidc.scopes',
  'cluster.join',
  'cluster.nats',
  'plugins',
] as const satisfies readonly (keyof Settings)[];

type Item<Key> = Key extends 'plugins' ? string | ConfiguredPlugin : string;

/** A list may be an array, or text with commas. */
export type GivenSettings = {
  readonly [Key in keyof Settings]?: Key extends (typeof LIST_SETTINGS)[number]
    ? string | readonly Item<Key>[]
    : Key extends 'connectors'
      ? string | Readonly<Record<string, object>>
      : Settings[Key];
};
