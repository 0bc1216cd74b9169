/** Logs stored payloads as waiting messages. */

import { assert } from '../../src/base/assert.ts';
import type { DueEntry } from '../../src/core/delivery/schedule/due-index.ts';
import { storedEntries, type TargetId } from '../../src/core/delivery/schedule/schedule.ts';
import type { Delegation } from '../../src/model/access/access.ts';
import { FIRST_GUEST_ID, schedulerOf } from './contract.ts';
import type { Dispatcher } from './dispatcher.ts';
import type { Tenure } from './tenure.ts';

/** Gives the messages consecutive ids, and returns the first. */
export function enterMessages(
  { schedule, services }: Tenure,
  dispatcher: Dispatcher,
  { topic, partition, delegation }: TargetId & { readonly delegation?: Delegation | undefined },
  messages: readonly Omit<DueEntry, 'id'>[],
  isDate = false,
): number {
  const topicPartition = { topic, partition };
  const firstId =
    schedule.target(topicPartition)?.nextId ??
    (schedulerOf(topicPartition) === services.partition ? 0 : FIRST_GUEST_ID);
  if (messages.length === 0) return firstId;
  services.log.propose({
    ...topicPartition,
    type: 'scheduled',
    ...storedEntries(messages.map((message, index) => ({ ...message, id: firstId + index }))),
    ...(delegation && { delegation }),
    ...(isDate && { isDate }),
  });
  services.context.count('scheduled_accepted', messages.length);
  const target = schedule.target(topicPartition);
  assert(target?.nextId === firstId + messages.length, 'the id of a scheduled message must not be used again');
  dispatcher.wake(target);
  return firstId;
}
