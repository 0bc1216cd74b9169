/** The page of node settings: the most important ones, and the rest by subject. */
import { TOPIC_SETTINGS } from '../../../src/model/topics/topic.ts';
import { type SettingDescription, settingDescriptions } from '../../../src/settings/settings.ts';
import { code, fillTemplate, shortValues, table, withValues } from './markdown.ts';

/** Each subject with the first parts of its keys. */
const SUBJECTS: Readonly<Record<string, readonly string[]>> = {
  'Topic creation': ['topics'],
  Cluster: ['node', 'cluster'],
  Security: ['insecure', 'auth', 'audit', 'tls', 'proxy'],
  'Single sign-on': ['oidc'],
  'Requests and disk space': ['limits', 'disk', 'undo'],
  'Portal, metrics, alerts and the log': ['admin', 'metrics', 'alerts', 'log'],
  'Native protocol': ['native'],
  Kafka: ['kafka'],
  MQTT: ['mqtt'],
  AMQP: ['amqp'],
  RocketMQ: ['rocketmq'],
  'Consumer groups and transactions': ['groups', 'transactions'],
  'Delayed and transactional messages': ['scheduler'],
  'Remote storage': ['remote'],
  Plugins: ['plugin', 'plugins', 'connectors'],
};

const sectionOf = ({ key }: SettingDescription): string => key.split('.')[0] as string;

/** Settings that the template describes together, by the placeholder that lists them. They have no rows. */
const FAMILIES: Readonly<Record<string, (setting: SettingDescription) => boolean>> = {
  topics: ({ key }) => key.startsWith('topics.') && key.slice('topics.'.length) in TOPIC_SETTINGS,
  hosts: ({ key }) => key.endsWith('.host'),
  optional: ({ allowed }) => shortValues(allowed) === 'true, false or auto',
};

const LIVE_NOTES: Readonly<Record<SettingDescription['applies'], string>> = {
  restart: '',
  'at once': ' *Live.*',
  'new connections': ' *Live for new connections.*',
};

function rowOf({ key, defaultText, description, allowed, applies }: SettingDescription): string[] {
  const values = shortValues(allowed).replace(/,? or empty$/, '');
  const isPort = /port$/i.test(key) && values === '0 to 65535';
  const text = isPort ? description : withValues(description, values.replace(', host:port', ' or host:port'));
  return [code(key), defaultText, text + LIVE_NOTES[applies]];
}

const settingsTable = (settings: readonly SettingDescription[]): string =>
  table(['Key', 'Default', 'Description'], settings.map(rowOf));

const ofImportance = (wanted: SettingDescription['importance']): SettingDescription[] =>
  settingDescriptions.filter(({ importance }) => importance === wanted);

function subjectSection(title: string, sections: readonly string[]): string {
  const settings = [...ofImportance('medium'), ...ofImportance('low')].filter(
    (setting) => sections.includes(sectionOf(setting)) && !Object.values(FAMILIES).some((has) => has(setting)),
  );
  return `### ${title}\n\n${settingsTable(settings)}`;
}

export function nodeSettingsPage(): string {
  const parts: Record<string, string> = {
    high: settingsTable(ofImportance('high')),
    subjects: Object.entries(SUBJECTS)
      .map(([title, sections]) => subjectSection(title, sections))
      .join('\n\n'),
  };
  for (const [name, has] of Object.entries(FAMILIES))
    parts[name] = settingDescriptions
      .filter(has)
      .map(({ key }) => code(key))
      .join(', ');
  return fillTemplate('node-settings.md', (name) => parts[name]);
}
