/** The settings of a chaos run's nodes, and the environment through which a program finds them. */

import { readFileSync } from 'node:fs';
import { didYouMean } from '../../base/nearest.ts';
import { decodeText } from '../../base/text-file.ts';
import type { ChaosOptions } from '../../model/operations/chaos.ts';
import { ConfigError, resolveSettings, thisMachine } from '../../settings/config.ts';
import { configuredPlugins } from '../../settings/plugins.ts';
import type { SettingKey, Settings } from '../../settings/settings.ts';
import { readSettingsFile, type SettingsFile } from '../../settings/settings-file.ts';
import { portsIn } from '../free-ports.ts';
import { hasAccounts, newPassword } from './accounts.ts';
import type { Links } from './program/links.ts';

/** The harness chooses folders and addresses, and reaches the nodes without TLS. */
const RESERVED =
  /^(data|node|cluster\.(join|name|transport)|auth\.(?!enabled$).*|(tls|proxy)\..*|.*\.(host|port|\w+Port|advertised|\w+Advertised))$/;

const USUAL_PORTS = {
  'native.port': 7625,
  'kafka.port': 9092,
  'mqtt.port': 1883,
  'amqp.port': 5672,
  'rocketmq.port': 9876,
  'rocketmq.grpcPort': 8081,
} as const;
/** Their clients ask a node for the addresses of the others. */
const ADVERTISING = ['native', 'kafka', 'rocketmq'] as const;

function readConfig(name: string): SettingsFile {
  try {
    return readSettingsFile(name, decodeText(readFileSync(name)));
  } catch (error) {
    throw new ConfigError([{ where: name, key: '', message: `cannot be read: ${(error as Error).message}` }]);
  }
}

/** @throws ConfigError or RangeError for a setting that is invalid or belongs to the harness. */
function checkSettings({ settings: flags = {}, config }: ChaosOptions): Partial<Settings> {
  const file = config === undefined ? undefined : readConfig(config);
  const keys = [
    ...(file?.given ?? []).filter(({ value }) => value !== null).map(({ key }) => key),
    ...Object.keys(flags),
  ];
  const reserved = keys.filter((key) => RESERVED.test(key));
  if (reserved.length > 0)
    throw new RangeError(
      `cannot set ${reserved.join(', ')}: a chaos run chooses its own folders, addresses and ways to log in, and has no TLS`,
    );
  const { settings } = resolveSettings({ ...(file && { file }), flags, machine: thisMachine() });
  return Object.fromEntries(keys.map((key) => [key, settings[key as SettingKey]]));
}

/** The setup command can add a plugin from the plugin folder. */
export function mayHavePlugins(options: ChaosOptions): boolean {
  const settings = checkSettings(options);
  return Boolean(settings.plugins || (settings['plugin.folder'] && options.setup));
}

/** The settings that follow from the applied file and the app. */
function accountSettings({ apply, app }: ChaosOptions, given: Partial<Settings>): Partial<Settings> {
  const needsLogins = (apply !== undefined && hasAccounts(apply)) || given['auth.enabled'];
  const logins = needsLogins && { 'auth.enabled': true, 'admin.password': given['admin.password'] || newPassword() };
  if (app === undefined) return { ...logins };
  if (!logins || !given.plugins) throw new RangeError('app needs plugins, and a file to apply that has the app');
  return { ...logins, plugins: JSON.stringify(configuredPlugins(given.plugins).map((entry) => ({ app, ...entry }))) };
}

/** The settings of each node. For a program or an application, the nodes serve every protocol that is not switched off, behind the links. */
export async function nodeSettings(
  options: ChaosOptions & { readonly isApplication: boolean },
  nodes: number,
  links: Links,
): Promise<Partial<Settings>[]> {
  const checked = checkSettings(options);
  const given = { ...checked, ...accountSettings(options, checked) };
  if (options.program === undefined && !options.isApplication) return Array(nodes).fill(given);
  const freePorts = portsIn(options.ports);
  const all: Partial<Settings>[] = [];
  for (let node = 1; node <= nodes; node++) {
    const settings: Record<string, unknown> = { ...given, 'admin.port': await freePorts() };
    settings['cluster.port'] = await freePorts(given.shards ?? 1);
    for (const [key, usual] of Object.entries(USUAL_PORTS)) {
      const [port, front] = [await freePorts(), options.defaultPorts && node === 1 ? usual : await freePorts()];
      await links.listen(front, port).catch((error: NodeJS.ErrnoException) => {
        throw new RangeError(`cannot listen on port ${front} (${error.code}); is another broker running?`);
      });
      settings[key] = port;
    }
    for (const name of ADVERTISING)
      settings[`${name}.advertised`] = `127.0.0.1:${links.frontOf(settings[`${name}.port`] as number)}`;
    all.push(settings);
  }
  return all;
}

/**
 * Each list has the form that the protocol's clients take.
 * @param portFor gives the port at which the process reaches a port of a node.
 * @throws RangeError if `env` names a variable that the run does not set.
 */
export function programEnvironment(
  nodes: readonly Partial<Settings>[],
  { topic, env = {} }: ChaosOptions & { readonly topic: string },
  copy: number,
  portFor = (port: number): number => port,
): Record<string, string> {
  const addresses = (key: SettingKey, scheme = ''): string[] =>
    nodes.map((settings) => `${scheme}127.0.0.1:${portFor(settings[key] as number)}`);
  const [mqtt, amqp] = [addresses('mqtt.port', 'mqtt://'), addresses('amqp.port', 'amqp://')];
  const own: Record<string, string> = {
    CALLBOARD_SERVER: addresses('native.port').join(),
    KAFKA_BROKERS: addresses('kafka.port').join(),
    MQTT_URL: mqtt[0] as string,
    MQTT_URLS: mqtt.join(),
    AMQP_URL: amqp[0] as string,
    AMQP_URLS: amqp.join(),
    NAMESRV_ADDR: addresses('rocketmq.port').join(';'),
    ROCKETMQ_ENDPOINTS: addresses('rocketmq.grpcPort').join(';'),
    CHAOS_MQTT_PORT: mqtt[0]?.split(':')[2] as string,
    CHAOS_AMQP_PORT: amqp[0]?.split(':')[2] as string,
    CHAOS_ADMIN_URLS: addresses('admin.port', 'http://').join(),
    CHAOS_TOPIC: topic,
    CHAOS_COPY: String(copy),
  };
  const expand = (text: string): string =>
    text.replace(/\{\{\s*(\w+)\s*\}\}/g, (_, name: string) => {
      if (Object.hasOwn(own, name)) return own[name] as string;
      throw new RangeError(`env has {{${name}}}, which the run does not set${didYouMean(name, Object.keys(own))}`);
    });
  const given = Object.entries(env).map(([name, text]) => [name, expand(String(text))]);
  // Python buffers its output to a pipe, and a kill would lose those lines.
  return { ...own, PYTHONUNBUFFERED: '1', ...Object.fromEntries(given) };
}
