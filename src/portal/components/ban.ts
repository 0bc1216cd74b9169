/** What the dialogs that ban a user or an address share. */
import { request } from '../api.ts';
import { parseDuration, time } from '../format.ts';
import type { Field, Values } from './field.tsx';

export const LASTING: Field = {
  name: 'lasting',
  label: 'Duration',
  type: 'duration',
  optional: true,
  help: 'For example 1h. Without one, the ban is permanent.',
};

export async function addBan({ type = 'user', name, lasting }: Values): Promise<string> {
  if (lasting && parseDuration(lasting) <= 0) throw new Error('A ban must last longer than 0. To end one, lift it.');
  const until = lasting ? Date.now() + parseDuration(lasting) : undefined;
  await request('POST', '/bans', { type, name, until });
  return `Banned ${name} ${until ? `until ${time(until)}` : 'permanently'}`;
}
