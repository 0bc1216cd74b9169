/** Helpers that the plugin and schema tests share. */
import { readFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { join } from 'node:path';
import type { Client, ReceivedMessage } from '../../src/client/index.ts';
import type { Plugin } from '../../src/plugins/index.ts';
import { root } from './source.ts';
import { until } from './until.ts';

export const example = (name: string): string => join(root, 'docs/examples/plugins', `${name}.ts`);
export const fixture = (name: string): string => join(root, 'test/support/plugins/fixtures', `${name}.ts`);
export const PROBE = fixture('probe');

/** Reads from the beginning, up to a count or to the first value that matches. */
export async function read(client: Client, topic: string, end: number | RegExp): Promise<ReceivedMessage[]> {
  await until(async () => (await client.admin().listTopics()).some(({ name }) => name === topic));
  await using reader = client.reader({ topic, from: 'begin' });
  const signal = AbortSignal.timeout(90_000);
  const messages: ReceivedMessage[] = [];
  for (;;)
    for (const message of await reader.poll({ signal })) {
      messages.push(message);
      if (typeof end === 'number' ? messages.length === end : end.test(message.text() ?? '')) return messages;
    }
}

export const readTexts = async (...args: Parameters<typeof read>): Promise<(string | null)[]> =>
  (await read(...args)).map((message) => message.text());

export const numbers = (count: number): string[] => Array.from({ length: count }, (_, index) => String(index));

/** Imports an example, whose `callboard/plugin` is then the source instead of the build. */
export async function importExample(name: string): Promise<Plugin> {
  const api = new URL('../../src/plugins/index.ts', import.meta.url).href;
  const source = stripTypeScriptTypes(readFileSync(example(name), 'utf8')).replace('callboard/plugin', api);
  return (await import(`data:text/javascript,${encodeURIComponent(source)}`)).default;
}
