/** The `x-delay` header of RabbitMQ's delayed-message plugin. */
import { headerText } from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';
import { tableOf, withTable } from './properties.ts';
import { integerField } from './table.ts';

export const DELAY_MS_MAX = 2 ** 32 - 1;
const DELAY = 'x-delay';

/** 0 unless the header is a positive number. */
export function delayOf(headers: readonly RecordHeader[]): number {
  const delayMs = Math.floor(Number(headerText(headers, DELAY)));
  return delayMs > 0 ? delayMs : 0;
}

/** As in the plugin, a served delay is negated, so that no later exchange applies it again. */
export function withDelayServed(headers: readonly RecordHeader[], delayMs: number): RecordHeader[] {
  const table = tableOf(headers);
  const type = table.get(DELAY)?.type ?? '';
  return withTable(headers, table.set(DELAY, integerField(-delayMs, ['b', 's', 'I'].includes(type) ? type : 'l')));
}
