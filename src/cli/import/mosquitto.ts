/** Plans the import of a Mosquitto configuration, with its password and ACL files. */
import { ANONYMOUS } from '../../model/access/access.ts';
import { usage } from '../exit.ts';
import { ruleFor, rulesOf, usersOf } from './mosquitto-access.ts';
import { readConfiguration, refuseRetainCheck, SECURITY } from './mosquitto-configuration.ts';
import { type Directive, locate, readLines } from './mosquitto-files.ts';
import {
  certificatesOf,
  chooseListeners,
  connectionLimit,
  isLoopback,
  isOn,
  type Listener,
  listenerSettings,
  optionOf,
} from './mosquitto-listeners.ts';
import type { ImportPlan, Note, Report } from './plan.ts';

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

/** Rules cannot stand in for these options, because a client that lets the broker assign its id needs no right to it. */
function refuseClientIdOptions(listener: Listener): void {
  const refuse = (name: string, hint: string): never => {
    throw usage(`${listener.options.get(name)?.at}: ${name} restricts access, and has no equivalent`, hint);
  };
  if (listener.options.has('clientid_prefixes'))
    refuse('clientid_prefixes', 'To accept every client id, remove the line from a copy of the file.');
  if (isOn(listener, 'use_username_as_clientid'))
    refuse(
      'use_username_as_clientid',
      'To let clients choose their ids, remove the line from a copy of the file, and replace %c with %u in the ACL file.',
    );
}

export function planMosquitto(path: string): ImportPlan {
  const notes: Note[] = [];
  const report: Report = (at, message) => void notes.push({ at, message });
  const { listeners: all, limits, plugin, retainCheck } = readConfiguration(path, report);
  const listeners = withSameSecurity(all, report);
  for (const listener of listeners) refuseClientIdOptions(listener);
  const model = listeners[0] as Listener;
  const pathOf = (option: Directive): string => locate(option, path);
  const [passwords, acl] = [model.options.get('password_file'), model.options.get('acl_file')];
  const chosen = chooseListeners(listeners, all, report);
  const settings = {
    ...listenerSettings(chosen, pathOf, report),
    ...connectionLimit([...chosen.values()], report),
    ...limits,
  };
  const certificates = [...chosen.values()].map(certificatesOf);
  const admitsAnonymous = isOn(model, 'allow_anonymous') && !plugin && certificates.some((mode) => mode !== 'identity');
  const isExposed = !isLoopback(String(settings['mqtt.host'] ?? 'localhost'));
  if (admitsAnonymous && !passwords && !acl && certificates.every((mode) => mode === 'optional'))
    return { settings: { ...settings, ...(isExposed && { insecure: true }) }, users: [], rules: [], notes };

  if (admitsAnonymous && !passwords)
    report(
      model.options.get('allow_anonymous')?.at ?? model.at,
      'a client that gives a user name needs an account: add one with "callboard user add"',
    );
  if (plugin)
    report(
      plugin.at,
      'a plugin may restrict any client, so no rights are imported: grant them with "callboard acl allow", or remove this line if the plugin restricts none',
    );
  const users = passwords ? usersOf(readLines(pathOf(passwords), { keepsMark: true }), report) : [];
  const names = certificates.includes('identity') ? null : users.map(({ name }) => name);
  const known = passwords && names ? new Set(names) : undefined;
  const { rules: granted, wildcardClients } = acl
    ? rulesOf(readLines(pathOf(acl)), names, report, known)
    : { rules: [ruleFor('*', 'mqtt', '*')] };
  if (acl) refuseRetainCheck(retainCheck, acl);
  if (acl && !granted.some(({ effect }) => effect === 'allow'))
    report(acl.at, 'the ACL file grants nothing, so no user may publish or subscribe; see "callboard acl allow"');
  const rules = [ruleFor('*', 'mqttClient', '*', 'read'), ...granted].filter(
    ({ user }) => !plugin && (admitsAnonymous || user !== ANONYMOUS),
  );
  const access = {
    'auth.enabled': true,
    'mqtt.onDenied': 'drop',
    ...(wildcardClients && { 'mqtt.wildcardClients': wildcardClients }),
    ...(admitsAnonymous && { 'mqtt.allowAnonymous': true }),
    ...(isExposed &&
      (chosen.has('port') || chosen.has('wsPort')) &&
      users.length > 0 && { 'auth.allowCleartext': true }),
  };
  return { settings: { ...settings, ...access }, users, rules, notes };
}
