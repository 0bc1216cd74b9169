/**
 * Compares the numbers that a command reports with the ledger. The ledger gives a range, because it cannot know whether
 * a consumer had committed its last messages when it was stopped.
 */
import type { Impact } from '../../../src/model/operations/impact.ts';
import type { Application } from './application.ts';
import { type Consumer, readersOf, TOPICS } from './consumers.ts';
import { type Entry, inTopic, isUntouched, type Selection } from './ledger.ts';

export interface Report {
  readonly command: string;
  readonly json: unknown;
}

type Count = 'dropped' | 'repeated';

export const impactIn = ({ json }: { readonly json?: unknown }): Impact | undefined =>
  (json as { impact?: Impact } | undefined)?.impact;

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);

/** In the CLI, a reset prints a row for each partition, with counts for those of its topic. Any other command prints an impact. */
function reported({ json }: Report, consumer: Consumer, count: Count): number | undefined {
  if (Array.isArray(json)) return sum(json.flatMap((row) => row[count] ?? []));
  const isAbout = ({ kind, name }: Impact['effects'][number]): boolean =>
    kind === 'mqtt session'
      ? consumer.kind === 'mqtt'
      : !['dead letters', 'delayed', 'repeat', 'mapping'].includes(kind) &&
        [consumer.name, consumer.group].includes(name);
  const effects = impactIn({ json })?.effects;
  return effects && sum(effects.filter(isAbout).map((effect) => effect[count]));
}

function checkRange(app: Application, report: Report, what: string, given: number | undefined, range: number[]): void {
  const [least = 0, most = 0] = range;
  app.comparisons++;
  if (given !== undefined && given >= least && given <= most) return;
  const text = `it reports ${given ?? 'no'} ${what}, and the ledger has ${least} to ${most}: ${JSON.stringify(report.json)}`;
  app.report('wrong impact', report.command, text);
}

/** Whether the broker still has the position that the ledger assumes. */
function hasPosition(app: Application, consumer: Consumer, { message }: Entry): boolean {
  const { holds, sources, isDetached, mayLackOffsets } = app.conditionOf(consumer);
  return message.isStored && sources.includes(message.topic) && !holds.has('removed') && !isDetached && !mayLackOffsets;
}

export function checkDropped(app: Application, report: Report, consumer: Consumer, select: Selection): void {
  const entries = app.ledger.entries(consumer, select);
  // A delayed message may not be in its topic yet, and actors may have copied a message before they were disabled.
  const isInTransit = ({ message }: Entry) =>
    message.topic === 'shop.reminders' ||
    (consumer.kind === 'actors' && message.id < app.conditionOf(consumer).heldFrom);
  // These queues copy the few records that would keep a segment on the local disk, and the copies outlast their topic.
  const mayBeCopied = ({ message }: Entry) =>
    ['amqp', 'mqtt'].includes(consumer.kind) && app.tieredTopics.has(message.topic);
  const isWaiting = (entry: Entry) =>
    isUntouched(entry) && !isInTransit(entry) && !mayBeCopied(entry) && hasPosition(app, consumer, entry);
  const most = sum(entries.map(({ isCommitted, permittedRepeats }) => Number(!isCommitted) + permittedRepeats));
  const range = [entries.filter(isWaiting).length, most + app.ledger.strangers];
  checkRange(app, report, `dropped for ${consumer.name}`, reported(report, consumer, 'dropped'), range);
}

export function checkReplayed(app: Application, report: Report, consumer: Consumer, topic: string): void {
  const entries = app.ledger.entries(consumer, inTopic(topic));
  const isFinished = (entry: Entry) =>
    entry.isCommitted && entry.permittedRepeats === 0 && hasPosition(app, consumer, entry);
  const range = [
    entries.filter(isFinished).length,
    entries.filter((one) => !isUntouched(one)).length + app.ledger.strangers,
  ];
  checkRange(app, report, `repeated for ${consumer.name}`, reported(report, consumer, 'repeated'), range);
}

export function checkDeleted(app: Application, report: Report, topic: string): void {
  const sent = app.ledger.messagesOf(topic);
  const stored = sent.filter(
    ({ isAcknowledged, isStored }) => isAcknowledged && isStored && topic !== 'shop.reminders',
  );
  checkRange(app, report, 'deleted', impactIn(report)?.deleted, [stored.length, sent.length + app.ledger.strangers]);
}

/** A new leader may append an epoch marker, which the reported numbers count, because they are differences of offsets. */
async function countMarkers({ client }: Application, topic: string): Promise<number> {
  const sumAt = async (at: 'begin' | 'end') =>
    sum((await client.admin().offsets(topic, at)).map(({ offset }) => offset));
  const begin = await sumAt('begin');
  let records = 0;
  for await (const _ of client.find({ topic, since: 0 })) records++;
  return (await sumAt('end')) - begin - records;
}

/** Checks what a deletion of each topic would drop, for whatever backlogs the steps have left. Needs settled consumers. */
export async function previewDeletions(app: Application): Promise<void> {
  for (const topic of Object.keys(TOPICS).filter((one) => app.topics.has(one))) {
    const command = `topic delete ${topic} --dry-run${app.site.layout.shortage === 'disk' ? ' --final' : ''}`;
    const { status, json } = await app.site.cli([...command.split(' '), '--json']);
    if (status !== 'done') continue;
    const markers = app.site.layout.isCluster ? await countMarkers(app, topic) : 0;
    app.ledger.strangers += markers;
    checkDeleted(app, { command, json }, topic);
    for (const reader of readersOf(topic)) checkDropped(app, { command, json }, reader, inTopic(topic));
    app.ledger.strangers -= markers;
  }
}
