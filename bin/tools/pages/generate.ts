/** Generates the reference pages on settings, limits, metrics and commands from the code. Run it with `npm run generate -- settings`. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../../test/support/source.ts';
import { commandsPage } from './commands.ts';
import { limitsPage } from './limits.ts';
import { metricsPage } from './metrics.ts';
import { nodeSettingsPage } from './node-settings.ts';
import { statePage } from './state.ts';
import { topicSettingsPage } from './topic-settings.ts';
import { waitsPage } from './waits.ts';

export const GENERATED_PAGES: Readonly<Record<string, () => string | Promise<string>>> = {
  'docs/reference/configuration.md': nodeSettingsPage,
  'docs/reference/topic-settings.md': topicSettingsPage,
  'docs/reference/limits.md': limitsPage,
  'docs/reference/metrics.md': metricsPage,
  'docs/reference/state.md': statePage,
  'docs/reference/waits.md': waitsPage,
  'docs/reference/cli.md': commandsPage,
};

if (import.meta.main)
  for (const [path, generate] of Object.entries(GENERATED_PAGES)) writeFileSync(join(root, path), await generate());
