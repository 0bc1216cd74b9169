/** The sentences in which the command line and the portal show an {@link Impact}. They suit a dry run and the real run. */

import { printable } from '../../base/printable.ts';
import { type Fault, fault } from '../faults.ts';
import type { ConsumerKind, Effect, Impact } from './impact.ts';

const NOUNS: Readonly<Record<ConsumerKind, readonly [one: string, many: string]>> = {
  group: ['group', 'groups'],
  queue: ['queue', 'queues'],
  'amqp queue': ['AMQP queue', 'AMQP queues'],
  'mqtt session': ['MQTT session', 'MQTT sessions'],
  delayed: ['delayed messages for', 'delayed messages'],
  repeat: ['repeating message', 'repeating messages'],
  'dead letters': ['dead letters of', 'dead letters'],
  mapping: ['mapping', 'mappings'],
  mirror: ['mirror', 'mirrors'],
  plugin: ['plugin', 'plugins'],
  connector: ['connector', 'connectors'],
  actors: ['keyed actors', 'kinds of keyed actors'],
};

const numberText = (count: number): string => count.toLocaleString('en-US');
export const messagesText = (count: number): string => `${numberText(count)} message${count === 1 ? '' : 's'}`;
/** Such as `1,200 replicas`. */
export const countText = (count: number, noun: string): string =>
  `${numberText(count)} ${noun}${count === 1 ? '' : 's'}`;

/** Such as `group billing` or `1,200 MQTT sessions`. */
export function consumerText({ kind, name, consumers }: Pick<Effect, 'kind' | 'name' | 'consumers'>): string {
  const [one, many] = NOUNS[kind];
  if (name !== '') return `${one} ${printable(name)}`;
  return consumers === undefined ? many : `${numberText(consumers)} ${consumers === 1 ? one : many}`;
}

function effectLine(effect: Effect): string {
  const { dropped, repeated } = effect;
  const counts = [
    ...(dropped > 0 ? [`${messagesText(dropped)} dropped`] : []),
    ...(repeated > 0 ? [`${messagesText(repeated)} repeated`] : []),
  ];
  return `For ${consumerText(effect)}: ${counts.join(', ') || 'no messages dropped or repeated'}.`;
}

/** Such as `2027-01-05 09:12 UTC`. */
export const minuteText = (at: number): string =>
  `${new Intl.DateTimeFormat('sv', { timeZone: 'UTC', dateStyle: 'short', timeStyle: 'short' }).format(at)} UTC`;

/** The line that takes a command back, if it can be. */
export const undoLines = ({ undo }: Pick<Impact, 'undo'>): string[] =>
  undo === undefined ? [] : [`To take it back before ${minuteText(undo.until)}: callboard undo apply ${undo.id}`];

interface UndoProgress {
  readonly copied?: number;
  readonly total?: number;
  readonly waitsFor?: string | undefined;
}

/** Such as `40 of 100 messages copied`. */
export const progressText = ({ copied = 0, total = 0, waitsFor }: UndoProgress): string =>
  `${numberText(copied)} of ${messagesText(total)} copied${waitsFor ? `, held up because ${printable(waitsFor)}` : ''}`;

export const stillUndoing = (id: string, progress: UndoProgress): string =>
  `the undo is not done yet (${progressText(progress)}); it goes on in the broker, and "callboard undo apply ${id}" waits for it again`;

export function impactLines(impact: Impact): string[] {
  const { deleted, effects, notes } = impact;
  const lines = [...(deleted > 0 ? [`Deletes ${messagesText(deleted)}.`] : []), ...effects.map(effectLine), ...notes];
  return [...(lines.length > 0 ? lines : ['No messages are dropped or repeated.']), ...undoLines(impact)];
}

export const notSeen = (count: number): Fault => ({
  ...fault(
    'VERSION_CONFLICT',
    `this would drop ${messagesText(count)} that its dry run has not shown, so nothing was changed`,
  ),
  hint: 'To drop those too, repeat the action.',
});
