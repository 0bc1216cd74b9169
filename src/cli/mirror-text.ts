/** The output of `callboard mirror`. */

import { printable } from '../base/printable.ts';
import { someOf } from '../base/text.ts';
import type {
  CopiedState,
  MirrorProblem,
  MirrorPromotion,
  MirrorStatus,
  MirrorSummary,
  MirrorVerification,
  PastPromotion,
  PromotedTimes,
} from '../model/mirror/reports.ts';
import { missingOffsets } from '../model/mirror/reports.ts';
import { showBytes } from '../model/units.ts';
import { sinceText, table } from './output.ts';

const sections = (...all: readonly (readonly string[])[]): string =>
  all
    .map((lines) => lines.filter(Boolean).join('\n'))
    .filter(Boolean)
    .join('\n\n');

const lagOf = ({ lagRecords, lagSeconds }: Pick<MirrorSummary, 'lagRecords' | 'lagSeconds'>) => ({
  'lag records': lagRecords ?? 'unknown',
  'lag seconds': Math.round(10 * lagSeconds) / 10,
});

const timeOf = (at: number): string => new Date(at).toISOString();

const noteLines = (notes: readonly string[]): string[] => notes.map((note) => printable(`Note: ${note}`));

/** One line for all the places that have the same problem. */
function problemLines(problems: readonly MirrorProblem[]): string[] {
  const placesOf = new Map<string, string[]>();
  for (const { topic, partition, cause, message } of problems) {
    const text = `(${cause}): ${message}`;
    const place = topic === undefined ? [] : [partition === undefined ? topic : `${topic}/${partition}`];
    placesOf.set(text, [...(placesOf.get(text) ?? []), ...place]);
  }
  return [...placesOf].map(([text, places]) => {
    const where = places.length > 0 ? ` in ${someOf(places.sort())}` : '';
    return printable(`Problem${where} ${text}`);
  });
}

const STATE = 'State of queues, delayed messages and sessions';

function stateLines({ stateAt, copied = [], notCopied = [] }: CopiedState): string[] {
  return [
    stateAt ? `${STATE} as of ${timeOf(stateAt)}${copied.length > 0 ? ':' : ': none'}` : '',
    ...copied.map((one) => printable(`  ${one}`)),
    ...notCopied.map((one) => printable(`Not copied: ${one}`)),
  ];
}

/** What a forced promotion would cost now. */
function ageLines(status: MirrorStatus): string[] {
  const line = (subject: string, seconds: number | null | undefined, heldBy: readonly string[] = []): string => {
    const reason = heldBy.length > 0 ? `, waiting for records of ${someOf(heldBy)}` : '';
    return typeof seconds === 'number' ? printable(`${subject}: ${seconds.toFixed(1)} s old${reason}`) : '';
  };
  return [
    line('Records', status.lagSeconds),
    line('Group offsets', status.offsetsAgeSeconds, status.offsetsHeldBy),
    line(STATE, status.stateAgeSeconds, status.stateHeldBy),
  ];
}

const timeLines = ({ recordsAt, offsetsAt }: PromotedTimes): string[] => [
  recordsAt ? `Records as of ${timeOf(recordsAt)}` : '',
  offsetsAt ? `Group offsets as of ${timeOf(offsetsAt)}` : '',
];

export function listText(mirrors: readonly MirrorSummary[]): string {
  if (mirrors.length === 0) return 'No mirrors. Start one with "callboard mirror create NAME --from HOST:PORT".';
  const rows = table(
    mirrors.map((mirror) => {
      const { name, from, state, topicCount: topics, problemCount: problems } = mirror;
      return { name, from: from.join(), state, topics, ...lagOf(mirror), problems };
    }),
  );
  const stalls = mirrors.flatMap(({ name, state, stalledSince }) =>
    stalledSince === undefined
      ? []
      : `${name} has been ${state}${sinceText(stalledSince)}; see "callboard mirror status ${name}"`,
  );
  return [rows, ...stalls].join('\n');
}

const rehearsalLine = ({ name, rehearsal }: MirrorStatus): string =>
  rehearsal === undefined
    ? ''
    : `A rehearsal has been running${sinceText(rehearsal.since)}. Nothing is copied, and the copy is ${Math.round(rehearsal.copyAgeSeconds)} s old. "callboard mirror resume ${name}" ends it.`;

export function statusText(status: MirrorStatus): string {
  const { name, from, state, bytesPerSecond, topics, problems, problemCount, notes, setAside } = status;
  const limit = bytesPerSecond > 0 ? `, at most ${showBytes(bytesPerSecond).replace(/\d$/, '$& bytes')}/s` : '';
  return sections(
    [
      `Mirror ${name} of ${from.join()}: ${state}${sinceText(status.stalledSince)}${limit}${status.user === null ? '' : printable(`, for user ${status.user}`)}`,
      rehearsalLine(status),
      ...(state === 'promoted' ? [] : ageLines(status)),
    ],
    [table(topics.map((one) => ({ topic: one.topic, state: one.state, partitions: one.partitions, ...lagOf(one) })))],
    [
      ...problemLines(problems),
      problemCount > problems.length ? `${problemCount - problems.length} more problems.` : '',
    ],
    setAside.flatMap(({ topic, into, records, partitions }) => [
      `Set aside ${records} records that only this cluster had in ${topic}. They are in the topic ${into}:`,
      ...partitions.flatMap(({ partition, records: count, from: first, to, uncertainTo }) => [
        `  partition ${partition}: ${count} records at offsets ${first} to ${to - 1}`,
        uncertainTo === undefined
          ? ''
          : `    The source may have had those before offset ${uncertainTo}, and compacted or deleted them. Check them before you publish them again.`,
      ]),
    ]),
    noteLines(notes),
    pastLines(status.lastPromotion),
  );
}

export function verificationText(verification: MirrorVerification): string {
  const { equal, topics, stateDifferences = [], behind: lags = [], notCompared = [], ...state } = verification;
  const rows = topics.map(({ topic, records, behind, differences }) => ({
    topic,
    result: differences.length > 0 ? 'differs' : behind > 0 ? 'behind' : 'equal',
    'equal records': records,
    'not copied': behind,
  }));
  const isBehind = lags.length > 0 || topics.some(({ behind }) => behind > 0);
  const differs = stateDifferences.length > 0 || topics.some(({ differences }) => differences.length > 0);
  const apart = state.notCopied?.length ? ', apart from what is not copied' : '';
  const match = isBehind
    ? `The copy is behind the source, and matches it as far as it has come${apart}.`
    : `Both sides are equal${apart}.`;
  return sections(
    [table(rows)],
    topics.flatMap(({ topic, differences }) =>
      differences.map(({ partition, offset, message }) =>
        printable(`${topic}/${partition} at offset ${offset}: ${message}`),
      ),
    ),
    [
      ...stateLines(state),
      ...stateDifferences.map((one) => printable(`Differs: ${one}`)),
      ...lags.map((one) => printable(`Behind: ${one}`)),
      ...notCompared.map((one) => printable(`Not compared: ${one}`)),
    ],
    [equal ? match : differs ? 'The two sides differ.' : 'The two sides could not be compared in full.'],
  );
}

export function promotionText({ topics, lastPromotion, abandoned = [], ...rest }: MirrorPromotion): string {
  if (abandoned.length > 0) {
    const others = topics.filter(({ topic }) => !abandoned.includes(topic));
    const lines = [
      `The reversal was abandoned. Writable again: ${abandoned.join(', ')}`,
      'These topics have the records, group offsets, queues, sessions and delayed messages that they had before it.',
    ];
    return sections(lines, others.length > 0 ? [promotionText({ ...rest, topics: others })] : []);
  }
  if (topics.length === 0) return sections(['No topic was left to promote.'], pastLines(lastPromotion));
  return sections(
    [`Promoted, and now writable: ${topics.map(({ topic }) => topic).join(', ')}`],
    missingLines(missingOffsets(topics), rest, 'The source did not answer for every partition'),
    [...timeLines(rest), ...stateLines(rest)],
    noteLines(rest.notes),
  );
}

export function plannedPromotionText({ topics, notes, ...state }: MirrorPromotion): string {
  if (topics.length === 0) return 'No topic is left to promote.';
  return sections(
    [`Would promote, and make writable: ${topics.map(({ topic }) => topic).join(', ')}`],
    [...missingOffsets(topics).map((one) => `Not copied in ${one}`), state.diverged ? DIVERGED : ''],
    [...timeLines(state), ...stateLines(state)],
    noteLines(notes),
  );
}

const DIVERGED =
  'The source has gone back in time. All that it has taken since is missing, also at offsets where this copy has other records. Those offsets are not listed.';

function pastLines(past: PastPromotion | undefined): string[] {
  if (past === undefined) return [];
  const { at, stateAt, missing, notCopied, notes } = past;
  return [
    `Last promotion: ${timeOf(at)}${stateAt ? `, with the state of ${timeOf(stateAt)}` : ''}`,
    ...timeLines(past),
    ...missingLines(missing, past, 'The source was not checked afterwards'),
    ...stateLines({ notCopied }),
    ...noteLines(notes),
  ];
}

/** @param doubt explains a report that is not complete. */
function missingLines(
  missing: readonly string[],
  { complete, diverged, sourceSeenAt, notCopied }: Omit<MirrorPromotion, 'topics'>,
  doubt: string,
): string[] {
  if (diverged) return [...missing.map((one) => `Missing in ${one}`), DIVERGED];
  const seen =
    sourceSeenAt === null ? 'It has not been seen since a restart' : `It was last seen at ${timeOf(sourceSeenAt)}`;
  const verdict = complete
    ? missing.length === 0 && (notCopied?.length ? 'No record is missing.' : 'Nothing is missing.')
    : `${doubt}. ${seen}; whatever it took after that is missing too.`;
  return [...missing.map((one) => `Missing in ${one}`), verdict || ''];
}
