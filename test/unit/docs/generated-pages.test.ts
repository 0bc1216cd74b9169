/** The generated reference pages are complete, and their values come from the code. */
import test from 'ava';
import { constantValue } from '../../../bin/tools/pages/limits.ts';
import { shortValues, withValues } from '../../../bin/tools/pages/markdown.ts';
import { nodeSettingsPage } from '../../../bin/tools/pages/node-settings.ts';
import { topicSettingsPage } from '../../../bin/tools/pages/topic-settings.ts';
import { QUEUE_SETTING_NAMES } from '../../../src/model/queues/queue-setting-text.ts';
import { TOPIC_SETTING_NAMES } from '../../../src/model/topics/topic.ts';
import { settingDescriptions } from '../../../src/settings/settings.ts';

const rowsFor = (page: string, name: string): number => page.split(`\n| \`${name}\` |`).length - 1;

test('every node setting has one row, or is named among the settings that are described together', (t) => {
  const page = nodeSettingsPage();
  for (const { key, importance } of settingDescriptions) {
    t.true(page.includes(`\`${key}\``), key);
    const isShared =
      TOPIC_SETTING_NAMES.some((name) => key === `topics.${name}`) ||
      /\.host$|^(mqtt|amqp|rocketmq)\.enabled$/.test(key);
    t.is(rowsFor(page, key), isShared && importance !== 'high' ? 0 : 1, key);
  }
});

test('every topic and queue setting has one row', (t) => {
  const page = topicSettingsPage().replace('| `overflow` | At a length limit |', '');
  const names = [...TOPIC_SETTING_NAMES, ...QUEUE_SETTING_NAMES];
  for (const name of names) t.is(rowsFor(page, name), names.filter((one) => one === name).length, name);
});

test('ranges are shown in the units of their setting', (t) => {
  t.is(shortValues('a whole number from 100 to 3600000 (ms, or like 500ms, 90s)'), '100ms to 1h');
  t.is(shortValues('a whole number from -1 to 9007199254740991 (bytes, or like 64KiB)'), '-1 or more');
  t.is(shortValues('bytes from 1KiB to 7MiB, as a number or like 64KiB, 16MiB'), '1KiB to 7MiB');
});

test('values are left out only if they are evident, or the description names them all', (t) => {
  t.is(withValues('Serve it.', 'true or false'), 'Serve it.');
  t.is(withValues('Level: info, warn or error.', 'info, warn or error'), 'Level: info, warn or error.');
  t.is(
    withValues('With drop, none is refused.', 'refuse or drop'),
    'With drop, none is refused. Takes refuse or drop.',
  );
  t.is(withValues('0 is off.', '0 to 5'), '0 is off. Takes 0 to 5.');
});

test('a limit is computed from its constant, and a missing or ambiguous name is an error', (t) => {
  const files = [
    { path: 'src/model/limits.ts', text: 'export const KIB = 1024;\nexport const SIZE_MAX = 1;' },
    { path: 'src/a.ts', text: 'const PARTS = 1_000;\nconst SIZE_MAX = 2 * PARTS * KIB;' },
  ];
  t.is(constantValue(files, 'SIZE_MAX', 'src/a'), 2_048_000);
  t.throws(() => constantValue(files, 'SIZE_MAX'), { message: /found 2/ });
  t.throws(() => constantValue(files, 'ABSENT_MAX'), { message: /found 0/ });
});
