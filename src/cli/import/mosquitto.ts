/** Plans the import of a Mosquitto configuration, with its password and ACL files. */
import { ANONYMOUS } from '../../model/access.ts';
import { KIB, MIB } from '../../model/limits.ts';
import { usage } from '../exit.ts';
import { ruleFor, rulesOf, usersOf } from './mosquitto-access.ts';
import { type Directive, locate, readConfiguration, readLines } from './mosquitto-files.ts';
import { chooseListeners, isLoopback, type Listener, listenerSettings, optionOf } from './mosquitto-listeners.ts';
import type { ImportPlan, Note, Report } from './plan.ts';

const words = (text: string): ReadonlySet<string> => new Set(text.split(/\s+/));

/** These belong to a listener if `per_listener_settings` is on, and otherwise to all. */
const SECURITY = words('password_file acl_file allow_anonymous');
const OF_LISTENER =
  words(`port bind_address protocol certfile keyfile cafile require_certificate use_identity_as_username
  mount_point psk_hint bind_interface`);
const OF_BRIDGE = words(`address addresses topic cleansession clientid keepalive_interval idle_timeout notifications
  notifications_local_only notification_topic restart_timeout round_robin start_type threshold try_private username password`);
/** They concern Mosquitto's process and files, or name what a node always does. */
const UNNEEDED =
  words(`pid_file user persistence persistence_file persistence_location autosave_interval autosave_on_changes
  connection_messages set_tcp_nodelay per_listener_settings websockets_log_level socket_domain`);
const DAY_MS = 86_400_000;
const EXPIRY_MS: Readonly<Record<string, number>> = {
  h: DAY_MS / 24,
  d: DAY_MS,
  w: 7 * DAY_MS,
  m: 30 * DAY_MS,
  y: 365 * DAY_MS,
};

/** The setting, the size of Mosquitto's unit, and the setting's range. */
const LIMITS: Readonly<Record<string, readonly [key: string, unit: number, least: number, most: number]>> = {
  max_inflight_messages: ['mqtt.inflightMax', 1, 1, 10_000],
  max_queued_messages: ['mqtt.queuedMessagesMax', 1, 1, 100_000_000],
  max_packet_size: ['mqtt.packetBytesMax', 1, KIB / 8, 64 * MIB],
  max_keepalive: ['mqtt.keepAliveMsMax', 1_000, 0, 65_535_000],
  max_topic_alias: ['mqtt.topicAliasesMax', 1, 0, 65_535],
  sys_interval: ['mqtt.sysIntervalMs', 1_000, 100, DAY_MS],
  persistent_client_expiration: ['mqtt.sessionExpiryMsMax', Number.NaN, 1, 3_650 * DAY_MS],
};

function limitOf({ at, name, value }: Directive, report: Report): Record<string, number> {
  const [key, unit, least, most] = LIMITS[name] as (typeof LIMITS)[string];
  const [, digits, letter = ''] = /^(\d+)([a-z]?)$/.exec(value) ?? [];
  const limit = Number(digits) * (letter === '' ? unit : Number.isNaN(unit) ? Number(EXPIRY_MS[letter]) : Number.NaN);
  if (limit >= least && limit <= most) return { [key]: limit };
  report(at, `skipped ${name} ${value}: ${key} must be from ${least} to ${most}, and keeps its default`);
  return {};
}

/** Sorts the directives into listeners and limits, and reports the rest. */
function sortOut(directives: readonly Directive[], report: Report) {
  const isPerListener = directives.some(({ name, value }) => name === 'per_listener_settings' && value === 'true');
  const [shared, initial] = [new Map<string, Directive>(), new Map<string, Directive>()];
  const sections: Listener[] = [];
  const limits: Record<string, number> = {};
  let [options, hasBridge] = [initial, false];
  for (const directive of directives) {
    const { at, name, value } = directive;
    if (name === 'listener') {
      const [port, host = ''] = value.split(/\s+/);
      options = new Map();
      sections.push({ at, port: Number(port), host, options });
    } else if (SECURITY.has(name)) (isPerListener ? options : shared).set(name, directive);
    else if (OF_LISTENER.has(name))
      (name === 'port' || name === 'bind_address' ? initial : options).set(name, directive);
    else if (Object.hasOwn(LIMITS, name)) Object.assign(limits, limitOf(directive, report));
    else if (name === 'connection') {
      hasBridge = true;
      report(at, `skipped the bridge ${value}: define it under connectors`);
    } else if (hasBridge && (OF_BRIDGE.has(name) || /^(bridge|remote|local)_/.test(name))) continue;
    else if (name === 'enable_proxy_protocol') report(at, `skipped ${name}: set proxy.listeners and proxy.addresses`);
    // A value may be a secret, and so may a stray line.
    else if (!UNNEEDED.has(name) && !name.startsWith('log_'))
      report(
        at,
        `skipped ${/^[a-z]+(_\w+)+$|^plugin$|^ca(path)$|^ciphers$|^crlfile$/.test(name) ? name : 'the line'}: it has no equivalent`,
      );
  }
  const [port, address] = [initial.get('port'), initial.get('bind_address')];
  const isImplicit = sections.length === 0 && !port && !address;
  // Without any listener, Mosquitto 2 serves anonymous clients on loopback.
  if (isImplicit || port || address) {
    const host = address?.value ?? (isImplicit ? 'localhost' : '');
    sections.unshift({
      at: (port ?? address ?? directives[0])?.at ?? '',
      port: Number(port?.value ?? 1883),
      host,
      options: initial,
    });
  }
  const listeners = sections.map((one) => ({ ...one, options: new Map([...one.options, ...shared]) }));
  return { listeners, limits, isImplicit };
}

/** A node has one set of accounts and rules. It takes those of the first listener with a password file. */
function withSameSecurity(listeners: readonly Listener[], report: Report): Listener[] {
  const model = listeners.find(({ options }) => options.has('password_file')) ?? (listeners[0] as Listener);
  const securityOf = (listener: Listener): string =>
    JSON.stringify([...SECURITY].map((name) => optionOf(listener, name)?.replace(/^false$/, '') ?? ''));
  for (const listener of listeners.filter((one) => securityOf(one) !== securityOf(model)))
    report(
      listener.at,
      `skipped the listener on port ${listener.port}: its logins or rights differ from those of port ${model.port}`,
    );
  return listeners.filter((one) => securityOf(one) === securityOf(model));
}

export function planMosquitto(path: string): ImportPlan {
  const notes: Note[] = [];
  const report: Report = (at, message) => void notes.push({ at, message });
  const directives = readConfiguration(path);
  const isKnown = ({ name }: Directive): boolean =>
    name === 'listener' ||
    Object.hasOwn(LIMITS, name) ||
    [SECURITY, OF_LISTENER, UNNEEDED].some((set) => set.has(name));
  if (directives.length > 0 && !directives.some((one) => isKnown(one) || /^(log_|connection$)/.test(one.name)))
    throw usage(
      `${path} is not a Mosquitto configuration`,
      'Give mosquitto.conf, which names the password and ACL files.',
    );
  const { listeners: all, limits, isImplicit } = sortOut(directives, report);
  const listeners = withSameSecurity(all, report);
  const model = listeners[0] as Listener;
  const pathOf = (file: string): string => locate(file, path);
  const linesIn = (name: string) => {
    const file = optionOf(model, name);
    return file === undefined ? undefined : readLines(pathOf(file));
  };
  const [passwords, acl] = [linesIn('password_file'), linesIn('acl_file')];
  const chosen = chooseListeners(listeners, report);
  const settings = { ...listenerSettings(chosen, pathOf, report), ...limits };
  const isAnonymous = (optionOf(model, 'allow_anonymous') ?? String(isImplicit)) === 'true';
  const isExposed = !isLoopback(String(settings['mqtt.host'] ?? 'localhost'));
  const hasCertificates = settings['tls.ca'] !== undefined;
  const isCertified = listeners.some((one) => optionOf(one, 'require_certificate') === 'true');
  const usesPlugin = directives.some(({ name }) => /^(auth_|global_)?plugin$/.test(name));
  if (isAnonymous && !passwords && !acl && !isCertified && !usesPlugin)
    return { settings: { ...settings, ...(isExposed && { insecure: true }) }, users: [], rules: [], notes };

  // Anonymous clients that needed a certificate or a plugin's consent would now need nothing.
  const admitsAnonymous = isAnonymous && !isCertified && !usesPlugin;
  const at = model.options.get('allow_anonymous')?.at ?? model.at;
  if (isAnonymous && !admitsAnonymous) report(at, 'skipped allow_anonymous: a certificate or a plugin restricted it');
  if (admitsAnonymous && !passwords)
    report(at, 'a client that gives a user name needs an account: add one with "callboard user add"');
  if (usesPlugin && !acl)
    report(
      model.at,
      'a plugin may have restricted the users, so they get no rights: grant them with "callboard acl allow"',
    );
  const users = usersOf(passwords ?? [], report);
  const names = hasCertificates ? null : users.map(({ name }) => name);
  const granted = acl ? rulesOf(acl, names, report) : usesPlugin ? [] : [ruleFor('*', 'mqtt', '*')];
  const rules = [ruleFor('*', 'mqttClient', '*', 'read'), ...granted].filter(
    ({ user }) => admitsAnonymous || user !== ANONYMOUS,
  );
  const access = {
    'auth.enabled': true,
    'mqtt.onDenied': 'drop',
    ...(admitsAnonymous && { 'mqtt.allowAnonymous': true }),
    ...(isExposed &&
      (chosen.has('port') || chosen.has('wsPort')) &&
      users.length > 0 && { 'auth.allowCleartext': true }),
  };
  return { settings: { ...settings, ...access }, users, rules, notes };
}
