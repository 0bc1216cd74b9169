/** Generates docs/reference/configuration.md from the settings table. Run it with `npm run docs:settings`. */
import { writeFileSync } from 'node:fs';
import { TOPIC_SETTING_ABOUT } from '../../src/model/setting-descriptions.ts';
import { TOPIC_DEFAULTS, TOPIC_SETTING_RULES } from '../../src/model/topic.ts';
import { KAFKA_NAMES, TOPIC_SETTING_NAMES } from '../../src/model/topic-setting-text.ts';
import { unitsHelp, unitsOf } from '../../src/model/units.ts';
import { type SettingDescription, settingDescriptions } from '../../src/settings.ts';

const INTRODUCTION = `# Configuration

<!-- Generated from src/settings.ts by "npm run docs:settings". Do not edit. -->

Flags override environment variables, which override the settings file. The key \`native.port\` is the flag \`--native-port\`
and the variable \`CALLBOARD_NATIVE_PORT\`. \`callboard config\` prints every effective value and its origin.

The file is \`--config\`, else \`CALLBOARD_CONFIG\`, else \`./callboard.yaml\` if it exists. Keys may be nested or dotted, sizes
and durations take units, and enum values ignore case:

\`\`\`yaml
memory: 512MiB
kafka.port: 19092
topics:
  retentionMs: 3d
\`\`\`

An unknown key or invalid value prevents startup. The error gives its location and the accepted values.

## Live settings

\`\`\`sh
callboard config set log.level debug   # on every node, without a restart
callboard config get mqtt              # a running node's values, by key or section
callboard config unset log.level       # back to what each node started with
\`\`\`

The column *Live* says whether a setting can be changed this way, and whether the change applies at once or to new connections. No path,
URL, module or secret is live. The portal's Settings page, \`PUT /api/v1/settings/KEY\` and
[Kafka's broker configs](kafka-compatibility.md#topic-configs) make the same changes. They need \`alterConfigs\` on the cluster, and are audited.

- A change is stored in the metadata log. It survives restarts, and overrides flags, variables and the file.
- **A live \`topics.*\` default also applies to existing topics** that have no value of their own, so a shorter retention deletes their
  older records. A default in the settings file applies only to new topics.
- Settings that depend on each other can be changed together: \`config set groups.sessionMsMax=2min groups.sessionMs=90s\`. If a change
  conflicts with the bounds that another node started with, that node keeps its own values in that section and logs a warning.
`;

const sectionOf = ({ key }: SettingDescription): string => /^(\w+)\./.exec(key)?.[1] ?? 'General';

function row({ key, defaultText, description, allowed, applies }: SettingDescription): string {
  const cells = [`\`${key}\``, defaultText, description, allowed, applies === 'restart' ? '' : applies];
  return `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |\n`;
}

function topicSection(): string {
  const kafkaNames = new Map([...KAFKA_NAMES].map(([kafka, own]) => [own, `\`${kafka}\``]));
  const rows = TOPIC_SETTING_NAMES.map((name) => {
    const values = TOPIC_SETTING_RULES[name].allowed + unitsHelp(unitsOf(name));
    const own = `| ${TOPIC_SETTING_ABOUT[name]} ${values[0]?.toUpperCase()}${values.slice(1)}.`;
    return `| \`${name}\` | ${kafkaNames.get(name) ?? ''} ${name in TOPIC_DEFAULTS ? `| See \`topics.${name}\`.` : own} |\n`;
  });
  return `## Settings of a topic

Give them with \`callboard topic create NAME --set retentionMs=30d\`, \`topic alter\`, or in a [file](../guides/export-apply.md). The
[\`topics.*\` settings](#topics) are their defaults. The others are off until they are set.

| Setting | Kafka's name | Description |
|---|---|---|
${rows.join('')}`;
}

export function configurationPage(): string {
  const sections = [...Map.groupBy(settingDescriptions, sectionOf)].map(
    ([name, settings]) =>
      `## ${name}\n\n| Key | Default | Description | Values | Live |\n|---|---|---|---|---|\n${settings.map(row).join('')}`,
  );
  return [INTRODUCTION, ...sections, topicSection()].join('\n');
}

if (import.meta.main)
  writeFileSync(new URL('../../docs/reference/configuration.md', import.meta.url), configurationPage());
