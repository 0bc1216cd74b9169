/** Reads mosquitto.conf into listeners and limits, as `src/conf.c` of Mosquitto 2.0 and 2.1 does. */
import { basename } from 'node:path';
import { KIB, MIB } from '../../model/limits.ts';
import { usage } from '../exit.ts';
import { type Directive, directiveOf, includedFiles, readLines } from './mosquitto-files.ts';
import type { Listener } from './mosquitto-listeners.ts';
import type { Report } from './plan.ts';

const words = (text: string): ReadonlySet<string> => new Set(text.split(/\s+/));

/** These belong to a listener if `per_listener_settings` is on, and otherwise to all. */
export const SECURITY = words('password_file acl_file allow_anonymous');
const OF_LISTENER = words(`protocol socket_domain certfile keyfile cafile capath crlfile require_certificate
  use_identity_as_username use_subject_as_username use_username_as_clientid mount_point psk_hint bind_interface
  tls_version ciphers ciphers_tls1.3 max_connections enable_proxy_protocol proxy_protocol_v2_require_tls
  listener_allow_anonymous`);
const OF_DEFAULT = words('port bind_address');
const PLUGINS = words('plugin auth_plugin global_plugin plugin_load plugin_use');
const OF_BRIDGE = words(`address addresses topic cleansession clientid keepalive_interval idle_timeout notifications
  notifications_local_only notification_topic restart_timeout round_robin start_type threshold try_private username password`);
/** They concern Mosquitto's process and files, or name what a node always does. */
const UNNEEDED = words(`pid_file user persistence retained_persistence persistence_file persistence_location
  autosave_interval autosave_on_changes connection_messages set_tcp_nodelay websockets_log_level`);
/** None of these decides who a client is or which topics it may use, so a note suffices. */
const WITHOUT_EQUIVALENT = words(`allow_duplicate_messages auth_plugin_deny_special_chars auto_id_prefix dhparamfile
  disable_client_cert_date_checks enable_control_api http_dir
  max_inflight_bytes max_queued_bytes max_topic_alias_broker memory_limit psk_file
  queue_qos0_messages retry_interval store_clean_interval tls_engine tls_engine_kpass_sha1 tls_keyform
  upgrade_outgoing_qos websockets_headers_size`);
/** These can limit what an admitted client does on its own topics, so the note says what a node allows. */
const UNENFORCED = new Map([
  ['accept_protocol_versions', 'a node accepts MQTT 3.1, 3.1.1 and 5'],
  ['allow_zero_length_clientid', 'a node assigns an id to a client that has none'],
  ['max_qos', 'a node accepts every QoS'],
  ['maximum_qos', 'a node accepts every QoS'],
  ['retain_available', 'a node accepts retained messages'],
]);

const BOOLEAN = ['true', 'false', '1', '0'];
const CHOICES = new Map([
  ['allow_anonymous', BOOLEAN],
  ['check_retain_source', BOOLEAN],
  ['listener_allow_anonymous', BOOLEAN],
  ['per_listener_settings', BOOLEAN],
  ['proxy_protocol_v2_require_tls', BOOLEAN],
  ['require_certificate', BOOLEAN],
  ['use_identity_as_username', BOOLEAN],
  ['use_subject_as_username', BOOLEAN],
  ['use_username_as_clientid', BOOLEAN],
  ['enable_proxy_protocol', ['1', '2']],
  ['protocol', ['mqtt', 'websockets']],
  ['socket_domain', ['ipv4', 'ipv6']],
]);
/** A port, then a comment or an address. Mosquitto ignores the words after the address. */
const LISTENER = /^\+?(\d+)(?:\t*#\S*|\t* +#.*|[ \t]+([^\s#]+)(?: .*)?)?$/s;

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
  global_max_clients: ['mqtt.sessionsMax', 1, 16, 100_000_000],
  max_inflight_messages: ['mqtt.inflightMax', 1, 1, 10_000],
  max_queued_messages: ['mqtt.queuedMessagesMax', 1, 1, 100_000_000],
  max_packet_size: ['mqtt.packetBytesMax', 1, KIB / 8, 64 * MIB],
  message_size_limit: ['mqtt.packetBytesMax', 1, KIB / 8, 64 * MIB],
  max_keepalive: ['mqtt.keepAliveMsMax', 1_000, 0, 65_535_000],
  max_topic_alias: ['mqtt.topicAliasesMax', 1, 0, 65_535],
  sys_interval: ['mqtt.sysIntervalMs', 1_000, 100, DAY_MS],
  persistent_client_expiration: ['mqtt.sessionExpiryMsMax', Number.NaN, 1, 3_650 * DAY_MS],
};

function limitOf({ at, name, value }: Directive, report: Report): Record<string, number> {
  const [key, unit, least, most] = LIMITS[name] as (typeof LIMITS)[string];
  const [, digits, letter = ''] = /^(\d+)([a-z]?)(?:$|[\s#])/.exec(value) ?? [];
  const limit = Number(digits) * (letter === '' ? unit : Number.isNaN(unit) ? Number(EXPIRY_MS[letter]) : Number.NaN);
  if (limit >= least && limit <= most) return { [key]: limit };
  // The default would be much more generous.
  if (limit > 0 && limit < least) {
    report(at, `${name} ${value} becomes ${least}, the lowest value of ${key}`);
    return { [key]: least };
  }
  report(at, `skipped ${name} ${value}: ${key} must be from ${least} to ${most}, and keeps its default`);
  return {};
}

/** A choice is the first word, so a comment may follow it. A path or other text is the whole rest of the line. */
function parseValue({ at, name, value }: Directive): string {
  const choices = CHOICES.get(name);
  const [word = ''] = value.split(' ', 1);
  if (value === '') throw usage(`${at}: ${name} needs a value`);
  if (name === 'port' && !/^\+?\d+($|[\t#])/.test(word)) throw usage(`${at}: port is ${word}; expected a number`);
  if (name.endsWith('max_connections') && !/^[+-]?\d+($|[\t#])/.test(word))
    throw usage(`${at}: ${name} is ${word}; expected a number`);
  if (name === 'bind_address' && /[\s#]/.test(value))
    throw usage(`${at}: bind_address is ${JSON.stringify(value)}; expected an address, without a comment`);
  if (choices === undefined) return value;
  if (!choices.includes(word))
    throw usage(`${at}: ${name} is ${JSON.stringify(word)}; expected one of ${choices.join(', ')}`);
  return choices === BOOLEAN ? String(word === 'true' || word === '1') : word;
}

type Options = Map<string, Directive>;

/** The last choice or number counts. Mosquitto does not start if a path is given twice. */
function setOption(options: Options, directive: Directive): void {
  const { at, name } = directive;
  const [earlier, value] = [options.get(name), parseValue(directive)];
  if (earlier && earlier.value !== value && !CHOICES.has(name) && !/^port$|max_connections$/.test(name))
    throw usage(`${at}: ${name} is already set at ${earlier.at}`);
  options.set(name, { ...directive, value });
}

class Reader {
  /** The last line of each limit, as a setting. */
  readonly #limits = new Map<string, Record<string, number>>();
  /** The first line that loads a plugin. */
  plugin: Directive | undefined;
  /** The last line that sets `check_retain_source`. */
  retainCheck: Directive | undefined;
  readonly #path: string;
  readonly #report: Report;
  readonly #sections: Listener[] = [];
  readonly #shared: Options = new Map();
  /** The options of the default listener, which no `listener` line declares. */
  readonly #ofDefault: Options = new Map();
  #isPerListener = false;
  #hasSecurity = false;
  #hasBridge = false;

  constructor(path: string, report: Report) {
    this.#path = path;
    this.#report = report;
  }

  /** Each file starts at the default listener, and an included file does not change the main file's current listener. */
  read(file: string, isIncluded = false): void {
    let options = this.#ofDefault;
    // After this line, Mosquitto 2.1 gives options to the default listener, and 2.0 still to the last `listener`.
    let switched: Directive | undefined;
    for (const directive of readLines(file).map(directiveOf)) {
      const { at, name } = directive;
      if (name === 'listener') switched = undefined;
      else if (OF_DEFAULT.has(name) && options !== this.#ofDefault) switched = directive;
      else if (switched && this.#isOfListener(name))
        throw usage(
          `${at}: Mosquitto 2.0 and 2.1 give ${name} to different listeners after the ${switched.name} at ${switched.at}`,
          `Move the ${switched.name} line and its options above the first listener.`,
        );
      if (directive.name === 'listener') options = this.#addListener(directive);
      else if (directive.name !== 'include_dir') this.#take(directive, options);
      else if (isIncluded) this.#report(directive.at, 'skipped include_dir: Mosquitto reads it only in the main file');
      else for (const included of includedFiles(directive, this.#path)) this.read(included, true);
    }
  }

  /** Where two options become one setting, the lower one counts. */
  limits(): Record<string, number> {
    const all = [...this.#limits.values()].flatMap((limit) => Object.entries(limit));
    const lowest = (key: string): number => Math.min(...all.flatMap(([one, value]) => (one === key ? value : [])));
    return Object.fromEntries(all.map(([key]) => [key, lowest(key)]));
  }

  listeners(): Listener[] {
    const all = [...this.#defaultListener(), ...this.#sections];
    return all.map((one) => ({ ...one, options: new Map([...this.#shared, ...one.options]) }));
  }

  #defaultListener(): Listener[] {
    const options = this.#ofDefault;
    const [port, address] = [options.get('port'), options.get('bind_address')];
    const at = (port ?? address)?.at ?? `${basename(this.#path)}:1`;
    if (port || address)
      return [{ at, port: Number.parseInt(port?.value ?? '1883', 10), host: address?.value ?? '', options }];
    if (this.#sections.length === 0) {
      // Without any listener, Mosquitto 2 serves anonymous clients on loopback.
      const anonymous = directiveOf({ at, text: 'allow_anonymous true' });
      return [
        {
          at,
          port: 1883,
          host: 'localhost',
          options: new Map([[anonymous.name, anonymous], ...this.#shared, ...options]),
        },
      ];
    }
    for (const { at, name } of options.values())
      this.#report(at, `skipped ${name}: no listener line precedes it in its file, so it applies to none of them`);
    return [];
  }

  #addListener({ at, value }: Directive): Options {
    const [, port, host = ''] = LISTENER.exec(value) ?? [];
    if (port === undefined)
      throw usage(`${at}: listener is ${JSON.stringify(value)}; expected PORT [ADDRESS], and a space before a comment`);
    const options: Options = new Map();
    this.#sections.push({ at, port: Number(port), host, options });
    return options;
  }

  #isOfListener(name: string): boolean {
    return OF_LISTENER.has(name) || (this.#isPerListener && SECURITY.has(name));
  }

  #take(directive: Directive, options: Options): void {
    const { at, name } = directive;
    // Mosquitto still points into its old list of listeners then, so the option may or may not take effect.
    const isStale = options !== this.#ofDefault && options !== this.#sections.at(-1)?.options;
    if (isStale && this.#isOfListener(name))
      throw usage(
        `${at}: Mosquitto may lose ${name} after an include_dir that adds listeners`,
        'Move the line up to its listener.',
      );
    this.#hasSecurity ||= SECURITY.has(name);
    if (SECURITY.has(name)) setOption(this.#isPerListener ? options : this.#shared, directive);
    else if (name === 'listener_allow_anonymous') this.#setAnonymous(directive, options);
    else if (OF_LISTENER.has(name)) setOption(options, directive);
    else if (OF_DEFAULT.has(name)) setOption(this.#ofDefault, directive);
    else if (name === 'clientid_prefixes' || name === 'global_max_connections') setOption(this.#shared, directive);
    else if (name === 'per_listener_settings') this.#setPerListener(directive);
    else if (PLUGINS.has(name)) this.plugin ??= directive;
    else if (Object.hasOwn(LIMITS, name)) this.#limits.set(name, limitOf(directive, this.#report));
    else this.#skip(directive);
  }

  /** Overrides the shared `allow_anonymous` (`src/plugin_basic_auth.c`). */
  #setAnonymous(directive: Directive, options: Options): void {
    if (options === this.#ofDefault)
      throw usage(`${directive.at}: ${directive.name} needs a listener line before it in its file`);
    options.set('allow_anonymous', { ...directive, value: parseValue(directive) });
  }

  #setPerListener(directive: Directive): void {
    const isOn = parseValue(directive) === 'true';
    if (this.#hasSecurity && isOn !== this.#isPerListener)
      throw usage(`${directive.at}: per_listener_settings must come before ${[...SECURITY].join(', ')}`);
    this.#isPerListener = isOn;
  }

  #skip(directive: Directive): void {
    const { at, name, value } = directive;
    if (name === 'check_retain_source') {
      this.retainCheck = directive;
      return;
    }
    if (UNNEEDED.has(name) || name.startsWith('log_')) return;
    if (this.#hasBridge && (OF_BRIDGE.has(name) || /^(bridge|remote|local)_/.test(name))) return;
    if (this.plugin && /^(auth|plugin)_opt_/.test(name)) return;
    this.#hasBridge ||= name === 'connection';
    if (name === 'connection') this.#report(at, `skipped the bridge ${value}: define it under connectors`);
    else if (UNENFORCED.has(name))
      this.#report(at, `skipped ${name}: it has no equivalent, and ${UNENFORCED.get(name)}`);
    else if (WITHOUT_EQUIVALENT.has(name)) this.#report(at, `skipped ${name}: it has no equivalent`);
    // A stray line may be a secret, so the error does not quote it.
    else
      throw usage(
        `${at}: the line is not a Mosquitto configuration option that the import knows, and it may restrict access`,
        'Check that the file is mosquitto.conf. Then correct the line, or remove it from a copy of the file.',
      );
  }
}

/** @throws CommandError for a line that may restrict access and that cannot be understood. */
export function readConfiguration(path: string, report: Report) {
  const reader = new Reader(path, report);
  reader.read(path);
  const listeners = reader.listeners();
  return { listeners, limits: reader.limits(), plugin: reader.plugin, retainCheck: reader.retainCheck };
}

/** @param line the one that sets `check_retain_source`, which matters only with an ACL file. */
export function refuseRetainCheck(line: Directive | undefined, acl: Directive): void {
  if (line !== undefined && !['true', '1'].includes(parseValue(line))) return;
  throw usage(
    `${(line ?? acl).at}: check_retain_source is on${line ? '' : ' by default'}, but a node delivers a retained message even if its publisher has since lost its rights`,
    'To accept that, end a copy of the file with "check_retain_source false". When you revoke a user, then also run "callboard mqtt retained delete".',
  );
}
