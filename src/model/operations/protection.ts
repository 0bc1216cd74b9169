/**
 * The setting `protected`, which refuses what would delete the messages of a topic or queue. Each refusal names the step
 * that switches it off in its message, because Kafka's clients do not show the hint.
 */
import { type Fault, fault } from '../faults.ts';
import type { Documents } from '../metadata/documents.ts';
import { definitionOf, QUEUE_DOCUMENTS } from '../queues/named-queue.ts';
import type { Topic } from '../topics/topic.ts';
import type { Consumer } from './impact.ts';

type Named = Pick<Topic, 'name' | 'settings'>;

const refusal = (subject: string, consequence: string, command: string): Fault => ({
  ...fault(
    'INVALID_REQUEST',
    `${subject} is protected, so ${consequence}; first run "${command} --set protected=false"`,
  ),
  hint: 'Switch the protection off with a request of its own, and then repeat this one. See docs/reference/undo.md#protected-topics-and-queues.',
  isProtected: true,
});

export const protectedTopic = (name: string, consequence: string): Fault =>
  refusal(`topic ${name}`, consequence, `callboard topic alter ${name}`);

export const protectedQueue = (name: string, consequence: string): Fault =>
  refusal(`queue ${name}`, consequence, `callboard queue alter ${name}`);

/** @param consequence such as "it cannot be deleted". */
export const queueProtection = (documents: Documents, name: string, consequence: string): Fault | null =>
  definitionOf(documents, name).settings.protected ? protectedQueue(name, consequence) : null;

/** A protected job queue also protects the topics that hold its unfinished and failed jobs. */
export function topicProtection(documents: Documents, { name, settings }: Named, consequence: string): Fault | null {
  if (settings.protected) return protectedTopic(name, consequence);
  const owner = [name, name.replace(/\.(retry|dlq)$/, '')].find((one) => definitionOf(documents, one).settings.jobs);
  return owner === undefined ? null : queueProtection(documents, owner, `its topic ${name} is too, and ${consequence}`);
}

/** The text of an AMQP error, which may have 255 bytes. */
export const protectedAmqpQueue = (subject: string, consequence: string): string =>
  `${subject} is protected, so ${consequence}; first declare it with x-protected=false, or set protected to false in its policy`;

export const hasProtectedQueue = (documents: Documents): boolean =>
  documents.list(QUEUE_DOCUMENTS).some(({ key }) => definitionOf(documents, key).settings.protected);

/** Refuses a deletion of records that a protected queue needs. Its name is empty if the user may not know it. */
export function protectedReader({ kind, name }: Consumer): Fault {
  const consequence = 'the records that it has not finished cannot be deleted';
  if (name !== '' && kind !== 'amqp queue') return protectedQueue(name, consequence);
  const message =
    name === '' ? `a queue is protected, so ${consequence}` : protectedAmqpQueue(`AMQP queue ${name}`, consequence);
  return { ...fault('INVALID_REQUEST', message), isProtected: true };
}
