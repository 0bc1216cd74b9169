/** Collects the public surface of the source, from the tables that the reference pages are generated from. */
import type { Argument, Command, Option } from 'commander';
import { APP_DEFAULTS } from '../../../src/model/app.ts';
import { SHARE_DEFAULTS } from '../../../src/model/named-queue.ts';
import { QUEUE_DEFAULTS } from '../../../src/model/queue.ts';
import { TOPIC_DEFAULTS, TOPIC_SETTING_NAMES } from '../../../src/model/topic.ts';
import { KAFKA_NAMES } from '../../../src/model/topic-setting-text.ts';
import { DEFAULT_RULES } from '../../../src/services/admin/alerts/rules.ts';
import { COMMON, FROM_TOPIC, TO_TOPIC } from '../../../src/services/connectors/definition.ts';
import type { OptionTable } from '../../../src/services/connectors/kind.ts';
import { SINKS, SOURCES } from '../../../src/services/connectors/kinds.ts';
import { resolveSettings } from '../../../src/settings/config.ts';
import { settingDescriptions } from '../../../src/settings/settings.ts';
import { fullCommandTree } from '../pages/commands.ts';
import { SERVED_METRICS } from '../pages/metrics.ts';
import { NATIVE_DEFAULTS } from '../pages/topic-settings.ts';
import { exportSurface } from './exports.ts';
import { routeSurface } from './routes.ts';
import { add, defaultFact, documentedDefault, REQUIRED, type Surface } from './surface.ts';

/** Some defaults depend on the machine, so all are computed for these two. */
const MACHINES = [
  { cores: 2, memoryBytes: 2 ** 31, terminal: true },
  { cores: 64, memoryBytes: 2 ** 38, terminal: false },
];

const valueFacts = ({ argChoices = [], defaultValue, description, variadic }: Argument | Option) => [
  ...argChoices.map((choice) => `choice ${choice}`),
  defaultValue === undefined ? documentedDefault(description) : defaultFact(defaultValue),
  variadic && 'variadic',
];

function addCommand(surface: Surface, owner: string, command: Command): void {
  surface[owner] = {};
  for (const alias of command.aliases()) add(surface, owner, `alias ${alias}`);
  for (const [index, argument] of command.registeredArguments.entries())
    add(surface, owner, `argument ${index + 1}`, argument.required && REQUIRED, ...valueFacts(argument));
  const takesSettings = settingDescriptions.every(({ flag }) => command.options.some(({ long }) => long === flag));
  if (takesSettings) add(surface, owner, 'the flags of all node settings');
  for (const option of command.options) {
    const { short, long = short ?? '', mandatory, required, optional } = option;
    const forms = [short, !required && 'switch', (required || optional) && 'value'];
    const setting = takesSettings && settingDescriptions.find(({ flag }) => flag === long);
    if (setting) add(surface, 'settings of a node', setting.key, ...forms);
    else
      add(
        surface,
        owner,
        long,
        mandatory && option.defaultValue === undefined && REQUIRED,
        ...forms,
        ...valueFacts(option),
      );
  }
  for (const child of command.commands) addCommand(surface, `${owner} ${child.name()}`, child);
}

function addSettings(surface: Surface): void {
  const resolved = MACHINES.map((machine) => resolveSettings({ machine }).settings);
  for (const { key, flag, environment } of settingDescriptions) {
    const [small, large] = resolved.map((settings) => defaultFact(settings[key]));
    const defaults = small === large ? small : `${small} on a small machine, ${large} on a large one`;
    add(surface, 'settings of a node', key, flag, environment, defaults);
  }
  const tables = {
    'a topic': Object.fromEntries(TOPIC_SETTING_NAMES.map((name) => [name, TOPIC_DEFAULTS[name]])),
    'a queue': QUEUE_DEFAULTS,
    'a native queue': NATIVE_DEFAULTS,
    'a share group': SHARE_DEFAULTS,
    'an app': APP_DEFAULTS,
    ...Object.fromEntries(DEFAULT_RULES.map(({ name, ...rule }) => [`the alert ${name}`, rule])),
  };
  for (const [subject, defaults] of Object.entries(tables))
    for (const [name, value] of Object.entries(defaults))
      add(surface, `settings of ${subject}`, name, defaultFact(value));
  for (const [kafkaName, name] of KAFKA_NAMES) add(surface, 'settings of a topic', name, `alias ${kafkaName}`);
}

async function addConnectors(surface: Surface): Promise<void> {
  const tables: [string, OptionTable][] = [
    ['', COMMON],
    [' from topic', FROM_TOPIC],
    [' into a topic', TO_TOPIC],
  ];
  for (const [side, kinds] of Object.entries({ from: SOURCES, to: SINKS }))
    for (const [kind, load] of Object.entries(kinds)) tables.push([` ${side} ${kind}`, (await load()).options]);
  for (const [kind, options] of tables)
    for (const [name, { isRequired, byDefault }] of Object.entries(options))
      add(surface, `settings of a connector${kind}`, name, isRequired ? REQUIRED : defaultFact(byDefault));
}

export async function currentSurface(): Promise<Surface> {
  const surface = { ...exportSurface(), ...(await routeSurface()) };
  addCommand(surface, 'callboard', await fullCommandTree());
  addSettings(surface);
  await addConnectors(surface);
  for (const [name, { kind, labels }] of Object.values(SERVED_METRICS).flat())
    add(surface, 'metrics', name, kind, ...labels.map((label) => `label ${label}`));
  return surface;
}
