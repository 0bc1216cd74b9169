/** Purges or deletes an AMQP queue, or deletes an exchange, as an operation with a dry run. */

import { printable } from '../../base/printable.ts';
import { dropping, noting, type Run } from '../../client/operations/operation.ts';
import { withUndo } from '../../client/operations/undo.ts';
import { impactUnknown } from '../../model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { countText } from '../../model/operations/impact-text.ts';
import { missing } from './errors.ts';
import type { Management } from './management.ts';

type Removal = 'purge' | 'deleteQueue' | 'deleteExchange';

const NAMED_MAX = 10;

/** Only a dry run counts the impact, because the response to a real request has no body. */
export function removeAmqp(
  management: Management,
  vhost: string,
  name: string,
  change: Removal,
  { dryRun }: Run,
): Promise<Impact> {
  return withUndo(management.client, { dryRun }, async (undo) => {
    const { existed } = await management.change(vhost, { change, name, ifUnused: false, ifEmpty: false }, dryRun, undo);
    if (!existed) throw missing(`${change === 'deleteExchange' ? 'exchange' : 'queue'} '${name}' in vhost '${vhost}'`);
    return dryRun ? impactOf(management, vhost, name, change).catch(impactUnknown) : NO_IMPACT;
  });
}

async function impactOf(management: Management, vhost: string, name: string, change: Removal): Promise<Impact> {
  if (change === 'deleteExchange') {
    const bindings = (await management.rows(vhost, 'bindings', [name])).filter(({ source }) => source === name);
    const targets = [
      ...new Set(bindings.map(({ destinationType, destination }) => `${destinationType} ${destination}`)),
    ];
    const more = targets.length > NAMED_MAX ? ` and ${targets.length - NAMED_MAX} more` : '';
    const note = `Its messages no longer reach ${targets.slice(0, NAMED_MAX).join(', ')}${more}. Queues keep what they have.`;
    return targets.length === 0 ? noting() : noting(printable(note));
  }
  const { ready, unacked, held, consumers } = await management.row(vhost, 'queues', name);
  const queue = { kind: 'amqp queue', name } as const;
  if (change === 'purge') return dropping(queue, ready + held);
  const notes = consumers > 0 ? [`This cancels ${countText(consumers, 'consumer')}.`] : [];
  return dropping(queue, ready + unacked + held, ...notes);
}
