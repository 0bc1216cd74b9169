/**
 * The `x-consistent-hash` exchange: each message goes to one destination, and a binding's key is its weight.
 *
 * It uses weighted rendezvous hashing. Every destination draws a score from the hashed value and its own name, and the
 * highest wins. The result does not depend on the order of the bindings, so all coordinators agree, also after a
 * restart, and a change of one binding moves only that destination's values. The hash must never change.
 */

import { fnv1a } from '../../base/text.ts';
import { headerText, PROPERTY } from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';
import type { ExchangeArguments } from './arguments.ts';
import { AmqpError } from './errors.ts';
import { tableOf } from './properties.ts';
import { fingerprint } from './table.ts';

interface Weighted {
  readonly destinationType: string;
  readonly destination: string;
  readonly routingKey: string;
}

const PROPERTIES = {
  correlation_id: PROPERTY.correlationId,
  message_id: PROPERTY.messageId,
  timestamp: PROPERTY.timestamp,
};

export function weightOf(routingKey: string): number {
  if (/^\+?\d{1,9}$/.test(routingKey) && Number(routingKey) > 0) return Number(routingKey);
  throw new AmqpError(
    'PRECONDITION_FAILED',
    `the binding key of a consistent-hash exchange must be an integer from 1 to 999999999, got '${routingKey}'`,
  );
}

/** The finalizer of MurmurHash3. */
function mixed(value: number): number {
  let hash = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

function hashedValue(args: ExchangeArguments, key: string, headers: readonly RecordHeader[]): string {
  const { 'hash-header': header, 'hash-property': property } = args;
  if (property !== undefined) return headerText(headers, PROPERTIES[property]) ?? '';
  if (header === undefined) return key;
  const field = tableOf(headers).get(header);
  return field === undefined ? '' : fingerprint(field);
}

export function consistentHashMatcher<Binding extends Weighted>(args: ExchangeArguments) {
  const nodes = new Map<Binding, { readonly seed: number; readonly weight: number }>();
  return {
    add: (binding: Binding) =>
      nodes.set(binding, {
        seed: mixed(fnv1a(`${binding.destinationType} ${binding.destination}`)),
        weight: weightOf(binding.routingKey),
      }),
    delete: (binding: Binding) => nodes.delete(binding),
    match([key = '']: readonly string[], headers: readonly RecordHeader[], found: (binding: Binding) => void): void {
      const hash = mixed(fnv1a(hashedValue(args, key, headers)));
      let best: Binding | undefined;
      let bestScore = 0;
      for (const [binding, { seed, weight }] of nodes) {
        const score = -weight / Math.log((mixed(hash ^ seed) + 0.5) / 2 ** 32);
        if (score < bestScore || (score === bestScore && binding.destination > (best as Binding).destination)) continue;
        best = binding;
        bestScore = score;
      }
      if (best !== undefined) found(best);
    },
  };
}
