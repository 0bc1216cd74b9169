/** Generates docs/configuration.md from the settings table. Run it with `npm run docs:settings`. */
import { writeFileSync } from 'node:fs';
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
`;

const sectionOf = ({ key }: SettingDescription): string => /^(\w+)\./.exec(key)?.[1] ?? 'General';

function row({ key, defaultText, description, allowed }: SettingDescription): string {
  const cells = [`\`${key}\``, defaultText, description, allowed];
  return `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |\n`;
}

export function configurationPage(): string {
  const sections = [...Map.groupBy(settingDescriptions, sectionOf)].map(
    ([name, settings]) =>
      `## ${name}\n\n| Key | Default | Description | Values |\n|---|---|---|---|\n${settings.map(row).join('')}`,
  );
  return [INTRODUCTION, ...sections].join('\n');
}

if (import.meta.main) writeFileSync(new URL('../../docs/configuration.md', import.meta.url), configurationPage());
