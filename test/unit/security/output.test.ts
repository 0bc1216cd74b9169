/** Clients' text stays text in the log and the CLI, and secrets inside settings are not shown. */
import test from 'ava';
import fc from 'fast-check';
import { createLogger } from '../../../runtime/platform/logger.ts';
import { hideUrlSecrets } from '../../../src/base/printable.ts';
import { decodeText } from '../../../src/base/text-file.ts';
import { trimSecret } from '../../../src/cli/credentials.ts';
import { table } from '../../../src/cli/output.ts';
import { plain } from '../../../src/cli/record.ts';
import { effectiveSettings, resolveSettings, type Sources, thisMachine } from '../../../src/settings/config.ts';
import { readSettingsFile } from '../../../src/settings/settings-file.ts';
import { seedOf } from '../../support/seeds.ts';

const HOSTILE = 'a\n12:00:00.000 ERROR forged\r\u001b[2J\u009b2J\u007f\u2028\u202e';
const UNSAFE = /(?!\n)[\p{Cc}\u2028\u202e]/u;

test('a client cannot add a line or a terminal command to the log', (t) => {
  for (const format of ['json', 'pretty'] as const) {
    let text = '';
    const log = createLogger({ level: 'info', format, write: (line) => (text += line) });
    log.warn({ client: HOSTILE, nested: { HOSTILE }, error: new Error(HOSTILE) }, HOSTILE);
    t.notRegex(text, UNSAFE);
    t.notRegex(text, /\n12:00/);
    if (format === 'json') t.is(JSON.parse(text).client, HOSTILE);
  }
});

test('tables and records escape control characters', (t) => {
  const lines = table([{ name: HOSTILE, count: 1 }]).split('\n');
  t.is(lines.length, 2);
  t.is(lines[0]?.length, lines[1]?.length);
  t.notRegex(lines.join() + plain(Buffer.from(HOSTILE)), UNSAFE);
  t.is(JSON.parse(plain(Buffer.from(HOSTILE))), HOSTILE);
});

/** Everything that `callboard config` would print. */
function shown(sources: Omit<Sources, 'machine'>): string {
  try {
    return JSON.stringify(effectiveSettings(resolveSettings({ ...sources, machine: thisMachine() })));
  } catch (error) {
    return (error as Error).message;
  }
}

test('a password or key inside a URL is hidden, whether the setting is accepted or refused', (t) => {
  const auth = { 'auth.enabled': true, 'auth.jwtAudience': 'broker' };
  for (const key of ['remote.url', 'remote.endpoint', 'auth.jwtKeys', 'cluster.join', 'kafka.advertised'])
    for (const scheme of ['s3://', 'http://', 'https://'])
      for (const rest of ['u:hunter2@host/a', 'host/a?key=hunter2', 'u:hunter2/?#@host', 'host?a=@&b=hunter2'])
        for (const value of [scheme + rest, [scheme + rest]])
          t.notRegex(shown({ flags: { ...auth, [key]: value } }), /hunter2/, `${key} ${value}`);
  t.is(hideUrlSecrets('https://u:p@host/keys?k=1'), 'https://(hidden)@host/keys?(hidden)');
  t.is(hideUrlSecrets('u:p@host:1'), '(hidden)@host:1');
  t.is(hideUrlSecrets('/srv/a@b?'), '/srv/a@b?');
});

test('no YAML error quotes an unquoted secret', (t) => {
  const symbols = fc.string({ unit: fc.constantFrom(...'>|!&*%@`"\'\\[]{},:?#- '), maxLength: 3 });
  const property = fc.property(symbols, symbols, (before, after) => {
    const file = readSettingsFile('callboard.yaml', `admin:\n  password: ${before}hunter2${after}\n`);
    t.notRegex(shown({ file }), /hunter2/, before + after);
  });
  fc.assert(property, { seed: seedOf(1), numRuns: 1_000, examples: [['{', '}']] });
  t.regex(shown({ file: readSettingsFile('c.yaml', 'admin.password: !hunter2') }), /c.yaml:1: .*single quotes/);
});

test('the line breaks at the end of a secret file are not part of the secret', (t) => {
  for (const end of ['', '\n', '\n\n', '\r\n\r\n', '\r'])
    t.is(trimSecret(decodeText(Buffer.from(`\uFEFF pass word ${end}`))), ' pass word ');
});
