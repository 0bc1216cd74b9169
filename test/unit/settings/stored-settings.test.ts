/** Live settings that an earlier release has stored. */
import test from 'ava';
import type { Documents } from '../../../src/model/metadata/documents.ts';
import { checkSetting, resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { LiveSettings } from '../../../src/settings/live.ts';

test('a stored undo.keepMs of auto is a day, and a new one is refused', (t) => {
  const settings = new LiveSettings(resolveSettings({ flags: { 'undo.keepMs': 0 }, machine: thisMachine() }).settings);
  const documents = { version: () => 1, list: () => [{ key: 'undo.keepMs', json: '"auto"' }] };
  t.deepEqual(settings.follow(documents as unknown as Documents), []);
  t.is(settings.undoKeepMs(), 86_400_000);
  t.regex(String(checkSetting('undo.keepMs', 'auto')), /from 0 to 2592000000.*it is "auto"/);
});
