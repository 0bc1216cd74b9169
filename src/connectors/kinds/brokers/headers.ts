/** A message reaches another broker with all its headers or not at all, except for those in `dropHeaders`. */

import { quoteShort } from '../../../base/text.ts';
import { headerBytes, headerNumber, PROPERTY } from '../../../records/properties.ts';
import type { RecordHeader } from '../../../records/record.ts';
import { optional, Refusal } from '../../kind.ts';

type Headers = readonly RecordHeader[];

const NAMES_MAX = 100;
const ADDED_BY_BROKER =
  /^((mqtt|amqp|rocketmq|callboard|dlq)\.|(callboard-(route|via)|x-(death|(first|last)-death-\w+|delivery-count|stream-offset))$)/;

export const dropHeaders = optional<readonly string[]>(
  {
    allowed: `a header name, a prefix followed by *, or a list of up to ${NAMES_MAX} of those`,
    parse(given) {
      const names: unknown[] = [given].flat();
      return names.length <= NAMES_MAX && names.every((name) => typeof name === 'string') ? names : undefined;
    },
  },
  [],
);

/** A prefix does not cover the broker's own headers, on which types and the detection of loops depend. */
export function headersWithout(dropped: readonly string[], headers: Headers): Headers {
  const covers = (name: string, key: string): boolean =>
    name.endsWith('*') ? key.startsWith(name.slice(0, -1)) && !ADDED_BY_BROKER.test(key) : key === name;
  return dropped.length === 0 ? headers : headers.filter(({ key }) => !dropped.some((name) => covers(name, key)));
}

/** @throws Refusal unless the broker has added the header itself. */
export function refuseHeader(name: string, cause: string): void {
  if (!ADDED_BY_BROKER.test(name))
    throw new Refusal(`header ${quoteShort(name)}: ${cause}; to send the message without it, add it to dropHeaders`);
}

/** @param fields the headers that become a field of the protocol, which has one value. @throws Refusal */
export function checkFields(headers: Headers, fields: ReadonlySet<string>): void {
  for (const key of fields) {
    const last = headerBytes(headers, key);
    if (last && headers.some((one) => one.key === key && (!one.value || Buffer.compare(one.value, last) !== 0)))
      refuseHeader(key, 'it has several values, and the protocol carries one');
  }
  if (headers.some(({ key }) => key === PROPERTY.expiresAt) && headerNumber(headers, PROPERTY.expiresAt) === undefined)
    refuseHeader(PROPERTY.expiresAt, 'it is not a time in Unix ms');
}
