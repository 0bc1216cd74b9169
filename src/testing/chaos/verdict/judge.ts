/** Decides from the evidence about one message whose fault it was. Where the evidence allows two stories, it says so. */
import type { ChaosFault } from '../../../model/operations/chaos.ts';
import type { TraceState, Whereabouts } from '../../../model/queues/trace.ts';
import type { ProcessEnd } from '../history.ts';
import type { Delivery, Upload } from '../program/traffic.ts';
import type { Judgement } from './story.ts';
import { isOwed, type Trace } from './traces.ts';

export interface Evidence {
  readonly deliveries: readonly Delivery[];
  /** Every processed message was seen on a link, so a message that was not seen there was not delivered. */
  readonly seesDeliveries: boolean;
  /** One connection got the similar messages before and after this one, without a break. */
  readonly wasPassedOver: boolean;
  /** The end of the process that got the message last, or first for a duplicate, if that followed the delivery. */
  readonly end: ProcessEnd | undefined;
  /** The end of a process that got the message earlier, before it was delivered again. */
  readonly earlierEnd?: ProcessEnd | undefined;
  /** The share of all lost messages that reached the program more than once, from 0 to 1. */
  readonly redeliveredShare?: number;
  /** The faults during the message's life. */
  readonly faults: readonly ChaosFault[];
  /** The number of the message's sample, if no message of that sample has a result. */
  readonly ignoredSample?: number | undefined;
  readonly traceAtKill: Trace | undefined;
  readonly trace: Trace | undefined;
  /** The program has written a message with this id, which may be its output. */
  readonly output: Upload | undefined;
}

const judgementOf =
  (party: Judgement[0], cause: Judgement[1]) =>
  (summary: string): Judgement => [party, cause, summary];

export const blameBroker = judgementOf('broker', 'broker-failed');
const givenUp = judgementOf('application', 'given-up');
const notDurable = judgementOf('application', 'subscription-is-not-durable');
const maybeNotDurable = judgementOf('unknown', 'subscription-is-not-durable');
const unconfirmed = judgementOf('application', 'unconfirmed-publish');
const maybeUnconfirmed = judgementOf('unknown', 'unconfirmed-publish');
const processedTwice = judgementOf('application', 'processed-twice');
const maybeProcessedTwice = judgementOf('unknown', 'processed-twice');

const mayBe =
  (wanted: TraceState) =>
  ({ state, possible }: Whereabouts): boolean =>
    state === wanted || possible?.includes(wanted) === true;

const GIVEN_UP: readonly TraceState[] = ['dead-lettered', 'parked', 'expired', 'dropped'];

/** For a message that is in the log, and was never processed. */
export function judgeLoss(evidence: Evidence): Judgement {
  const { trace, deliveries, seesDeliveries } = evidence;
  if (trace === undefined)
    return ['unknown', 'unexplained', 'The message was never processed, and the broker could not trace it.'];
  const abandoning = trace.recipients.find(({ state }) => GIVEN_UP.includes(state));
  if (abandoning !== undefined)
    return givenUp(`The message was ${abandoning.state}, as the program or the settings of ${abandoning.name} demand.`);
  // The program has ended by now, and its temporary queues with it.
  if (trace.recipients.length === 0)
    return notDurable(
      'No durable queue, session or group of the program takes this message, so the broker does not keep it for the program.',
    );
  const last = deliveries.at(-1);
  const unread = trace.recipients.find(isOwed);
  if (unread !== undefined && (!last?.hasArrived || (evidence.traceAtKill?.recipients.every(isOwed) ?? true)))
    return notDurable(
      `The message still waits for ${unread.name}, which the program does not read. Check that its group, queue or client id stays the same across restarts.`,
    );
  if (last?.hasArrived && evidence.ignoredSample !== undefined)
    return givenUp(
      `No message of sample ${evidence.ignoredSample} has a result, with or without faults. The program may skip or refuse that sample.`,
    );
  if (last?.hasArrived) return judgeDelivered(evidence, trace, last);
  if (last !== undefined)
    return maybeNotDurable(
      'The message was lost on the link, and not sent again. That is correct for a consumer without acknowledgements or with a temporary queue, and otherwise a fault of the broker.',
    );
  if (!seesDeliveries)
    return ['unknown', 'unexplained', 'The message was never processed. The run cannot see whether it was delivered.'];
  if (evidence.wasPassedOver && trace.recipients.every(mayBe('acknowledged')))
    return blameBroker('The broker delivered the messages before and after this one, but never this one.');
  if (trace.recipients.every(({ kind, state }) => kind !== 'group' && state === 'acknowledged'))
    return blameBroker('The broker counts the message as acknowledged, although it never delivered it.');
  return maybeNotDurable(
    "The message was never delivered. Either the program's subscription or position did not include it at the time, or the broker has skipped it.",
  );
}

/**
 * A program that marks an id as done before the work skips the message when it comes again, so it loses only redelivered messages.
 * A program that acknowledges early or swallows errors loses first deliveries too.
 */
function seemsMarkedEarly({ deliveries, end, earlierEnd, redeliveredShare = 0 }: Evidence): boolean {
  if (deliveries.filter(({ hasArrived }) => hasArrived).length < 2) return false;
  // The end of the last process could explain the loss too, so that case needs stronger evidence.
  return end === undefined ? redeliveredShare > 0.5 : earlierEnd !== undefined && redeliveredShare === 1;
}

function judgeDelivered(evidence: Evidence, trace: Trace, last: Delivery): Judgement {
  const { traceAtKill, end, earlierEnd, output } = evidence;
  const isGroup = trace.recipients.every(({ kind }) => kind === 'group');
  const atKill = traceAtKill !== undefined && traceAtKill.atMs >= last.atMs ? traceAtKill.recipients : [];
  if (atKill.length > 0 && atKill.every(({ state }) => state === 'leased' || state === 'waiting')) {
    const what = 'The message was unacknowledged when its process was killed, but was never delivered again.';
    // A consumer can move its group's position, and a temporary queue ends with its connection.
    const isSameQueue = !isGroup && trace.recipients.every((one) => one.kind === 'queue' || !mayBe('skipped')(one));
    return isSameQueue && !trace.recipients.some(mayBe('dropped'))
      ? blameBroker(what)
      : maybeNotDurable(`${what} Either the next process started afresh, or the broker has lost it.`);
  }
  if (![...atKill, ...trace.recipients].some(mayBe('acknowledged')))
    return maybeNotDurable('The message was delivered but not processed, and its queue or session no longer knows it.');
  if (output !== undefined)
    return output.hasArrived
      ? maybeUnconfirmed(
          "The program's output reached a node, but is not in the output topic. Either the program did not wait for its confirmation, or the broker has lost it.",
        )
      : unconfirmed(
          "The program's output was lost on the link, and the program neither sent it again nor left the message unacknowledged.",
        );
  const [did, cause] = isGroup
    ? (['committed an offset beyond the message', 'committed-before-the-work'] as const)
    : (['acknowledged the message', 'acknowledged-before-the-work'] as const);
  if (seemsMarkedEarly(evidence)) {
    const first = earlierEnd ? 'A process got the message and ended without a result' : 'A delivery gave no result';
    return [
      'application',
      'marked-before-the-work',
      `${first}. After the next delivery, the program ${did}, still without a result. It may mark messages as done before the work, and skip those that it has marked.`,
    ];
  }
  if (end === undefined)
    return ['application', cause, `The program ${did} without a result. Its handler may have swallowed an error.`];
  const then = { kill: 'was then killed', sigterm: 'did not finish that work after SIGTERM', itself: 'then exited' }[
    end.by
  ];
  return [
    'application',
    end.by === 'sigterm' ? 'unclean-shutdown' : cause,
    `The program ${did} before its work was done, and ${then}.`,
  ];
}

/**
 * For a message that is in the log, and for which a plugin has no result. The run cannot see the deliveries to a plugin.
 * @param storedError that of the message's copy in `plugin.NAME.dlq`, if there is one.
 */
export function judgePluginLoss({ ignoredSample, trace }: Evidence, storedError: string | undefined): Judgement {
  const lastError = storedError ?? trace?.recipients.find(({ state }) => state === 'dead-lettered')?.error;
  if (lastError !== undefined)
    return givenUp(`The plugin made the message a dead letter, after the error: ${lastError}`);
  if (ignoredSample !== undefined)
    return givenUp(
      `No message of sample ${ignoredSample} has a result, with or without faults. The plugin may skip or refuse that sample.`,
    );
  return [
    'unknown',
    'committed-before-the-work',
    'The plugin has no result for the message. Either its handler returned before the work was stored, or the broker has skipped the message.',
  ];
}

export const PLUGIN_DUPLICATE: Judgement = maybeProcessedTwice(
  "After a fault, a plugin's handler gets a message again, and repeats what it does outside its transaction. The broker is at fault only if the result is part of that transaction.",
);

export const PLUGIN_DISORDER: Judgement = [
  'unknown',
  'out-of-order',
  'Either the plugin finished the later message first, or the broker has changed their order.',
];

/** For a message that is in the log once, and was processed more often. */
export function judgeDuplicate({ deliveries, seesDeliveries, end, faults }: Evidence): Judgement {
  const arrivals = deliveries.filter(({ hasArrived }) => hasArrived);
  if (arrivals.length <= 1 && seesDeliveries)
    return processedTwice(
      'The broker did not deliver the message again later, but it has several results. The program may have retried a write that had succeeded.',
    );
  if (faults.some(({ kind }) => kind === 'rolling-restart'))
    return maybeProcessedTwice(
      'The message was delivered again during a rolling restart. That is allowed only for an MQTT, AMQP or RocketMQ client whose node stops.',
    );
  if (end?.by === 'sigterm')
    return [
      'application',
      'unclean-shutdown',
      'After SIGTERM, the program ended without acknowledging work that it had done, so another process did the work again.',
    ];
  return processedTwice(
    'The broker delivered the message again, as at-least-once delivery allows, and the program repeated its work.',
  );
}

export function judgeOrder(first: Delivery | undefined, overtaking: Delivery | undefined): Judgement {
  return first !== undefined && overtaking !== undefined && first.serial < overtaking.serial
    ? [
        'application',
        'out-of-order',
        'The broker first delivered the two messages in order, but the program finished the later one first.',
      ]
    : [
        'unknown',
        'out-of-order',
        'The later message reached the program first. That is a fault of the broker only for a group or an ordered queue.',
      ];
}

/**
 * For a message that the program has reported as sent at `reportedAt`, and that the broker lacks.
 * @param uploads the bytes that have its id.
 * @param seesUploads the program's stored messages were all seen on a link, so it does not compress them.
 */
export function judgeUnstored(
  uploads: readonly Upload[],
  reportedAt: number,
  seesUploads: boolean,
  hasBrokerLostOthers: boolean,
): Judgement {
  if (uploads.some(({ hasArrived, response }) => hasArrived && response.at <= reportedAt))
    return hasBrokerLostOthers
      ? blameBroker(
          "A node got the message and responded, and the broker has also lost the run's own acknowledged messages.",
        )
      : maybeUnconfirmed(
          'A node got the message and responded. Either the program ignored an error or asked for too weak a confirmation, or the broker has lost the message.',
        );
  if (uploads.length === 0 && !seesUploads)
    return maybeUnconfirmed(
      'The run cannot see whether the message reached a node. That needs messages without compression, and ids of at least six characters.',
    );
  return unconfirmed('The program reported the message as sent before the broker had confirmed it.');
}
