/** Chooses a few of a run's bad messages, gathers the evidence about each, and tells their stories. */
import type { ChaosExplanation, ChaosFault } from '../../../model/operations/chaos.ts';
import { RECIPIENT_KINDS, recipientName } from '../../../model/queues/trace-text.ts';
import type { ProcessEnd } from '../history.ts';
import type { Run } from '../parts.ts';
import type { Delivery, Upload } from '../program/traffic.ts';
import {
  blameBroker,
  type Evidence,
  judgeDuplicate,
  judgeLoss,
  judgeOrder,
  judgePluginLoss,
  judgeUnstored,
  PLUGIN_DISORDER,
  PLUGIN_DUPLICATE,
} from './judge.ts';
import { endStep, explanation, faultSteps, type Judgement, processName, type Step } from './story.ts';
import { spread, type Trace } from './traces.ts';

type Sources = Pick<Run, 'options' | 'history' | 'traffic' | 'messages' | 'tracesAtKill' | 'trace'> & {
  readonly load: Pick<Run['load'], 'placeOf'>;
};

const STORIES_MAX = 5;
const STORIES_PER_CAUSE = 2;
const EXAMINED = 6;
const UPLOAD_CHECKS = 50;
/** A shorter id occurs by chance in a protocol's bytes. */
const TRACED_CHARS_MIN = 6;
const FAULTS_MAX = 4;
const NEIGHBOURS_MAX = 100;
/** Events that are this close may be cause and effect. */
const NEAR_MS = 1_000;
/** A process that has finished messages which it got this much later was no longer working on an earlier one. */
const WORK_MS = 2_000;
const PARTIES: readonly ChaosExplanation['party'][] = ['broker', 'application', 'unknown'];

export class MessageStories {
  readonly #run: Sources;
  readonly #seesDeliveries: boolean;

  constructor(run: Sources) {
    const { history, traffic } = run;
    this.#run = run;
    this.#seesDeliveries =
      traffic.deliveries.size > 0 &&
      history.produced.every(
        (id) => !history.consumer.values.has(id) || !traffic.follows(id) || traffic.deliveries.has(id),
      );
  }

  /** An idempotent program prints no line for a message that it gets again, and its first line can be lost in a kill. */
  async findUnreported(): Promise<string[]> {
    const { history } = this.#run;
    const redelivered = history.lost.filter((id) => this.#earlierEndOf(id) !== undefined);
    const unreported: string[] = [];
    for (const id of redelivered) {
      const isGivenUp =
        history.deadLettered > 0 &&
        (await this.#run.trace(id))?.recipients.some(({ state }) => state === 'dead-lettered');
      if (!isGivenUp) unreported.push(id);
    }
    return unreported;
  }

  /** Different causes come before further examples of one, and the broker's faults first. */
  async tell(): Promise<ChaosExplanation[]> {
    const all = [
      ...this.#ofLog(),
      ...(await this.#ofLosses()),
      ...this.#ofDuplicates(),
      ...this.#ofOrder(),
      ...this.#ofSends(),
    ];
    if (all.length === 0) all.push(...this.#ofUnreported());
    const isAlike = (one: ChaosExplanation, other: ChaosExplanation): boolean =>
      one.cause === other.cause && one.party === other.party;
    return all
      .map((one, index) => ({ one, rank: all.slice(0, index).filter((other) => isAlike(one, other)).length }))
      .filter(({ rank }) => rank < STORIES_PER_CAUSE)
      .sort((a, b) => a.rank - b.rank || PARTIES.indexOf(a.one.party) - PARTIES.indexOf(b.one.party))
      .slice(0, STORIES_MAX)
      .map(({ one }) => one);
  }

  get #lostByLog(): string[] {
    const { history, options } = this.#run;
    return history.complete.log
      ? history.log.missing(options.isApplication ? history.acknowledged : history.produced)
      : [];
  }

  #ofLog(): ChaosExplanation[] {
    const { log, sent } = this.#run.history;
    const tell = (ids: Iterable<string>, summary: string, ending: string): ChaosExplanation[] =>
      [...ids]
        .filter((id) => this.#run.options.isApplication || !sent.has(id))
        .slice(0, STORIES_PER_CAUSE)
        .map((id) => this.#story(id, this.#evidenceOf(id), blameBroker(summary), ending));
    return [
      ...tell(this.#lostByLog, 'The broker acknowledged the message, and then lost it.', 'missing from the log'),
      ...tell(
        log.repeated.keys(),
        'The broker stored the message of an idempotent producer twice.',
        'in the log more than once',
      ),
      ...tell(
        log.overtaken.keys(),
        "The broker changed the order of a producer's messages.",
        'behind a later message in the log',
      ),
    ];
  }

  async #ofLosses(): Promise<ChaosExplanation[]> {
    const { history, traffic, tracesAtKill, options, messages } = this.#run;
    const lost = history.lost.filter((id) => !history.complete.log || history.log.values.has(id));
    const kinds = [lost.filter((id) => tracesAtKill.has(id)), lost.filter((id) => !traffic.deliveries.has(id)), lost];
    const sampleOf = (id: string): number => 1 + (messages.sequenceOf(id) % messages.period);
    const handled = new Set(lost.length > 0 ? [...history.consumer.values].map(sampleOf) : []);
    const redeliveredShare = lost.filter((id) => traffic.arrivalsOf(id).length > 1).length / lost.length;
    const judged: [string, Evidence, Judgement][] = [];
    for (const id of new Set(kinds.flatMap((ids) => spread(ids, EXAMINED)))) {
      const output = options.outputTopic === undefined ? undefined : this.#uploadsOf(id).at(-1);
      const evidence = {
        ...this.#evidenceOf(id),
        trace: await this.#run.trace(id),
        output,
        earlierEnd: this.#earlierEndOf(id),
        redeliveredShare,
        ignoredSample: handled.has(sampleOf(id)) || options.samples === undefined ? undefined : sampleOf(id),
      };
      judged.push([id, evidence, this.#judgeLoss(id, evidence)]);
    }
    // Without a trace from before the kill, a lost delivery looks like an early acknowledgement. Better evidence of one overrules that.
    const isDoubtful = judged.some(
      ([, { traceAtKill }, [party]]) => party === 'broker' || (party === 'unknown' && traceAtKill !== undefined),
    );
    const ending = options.readsLines ? 'never processed' : 'never processed: it is not among the results';
    return judged
      .filter(([, { traceAtKill }, [party]]) => !isDoubtful || party !== 'application' || traceAtKill !== undefined)
      .map(([id, evidence, judgement]) =>
        this.#story(id, evidence, judgement, history.processings.has(id) ? 'no longer among the results' : ending),
      );
  }

  #judgeLoss(id: string, evidence: Evidence): Judgement {
    const { options, history } = this.#run;
    if (options.testsPlugin) return judgePluginLoss(evidence, history.deadLetters.get(id));
    return options.program ? judgeLoss(evidence) : blameBroker("The run's own consumer never got the message.");
  }

  #ofUnreported(): ChaosExplanation[] {
    const judgement: Judgement = [
      'unknown',
      'killed-before-its-line',
      'The first process may have done the work, and ended before it printed its line. Pass --results, so that the database decides.',
    ];
    return [...this.#run.history.unreported]
      .slice(0, STORIES_PER_CAUSE)
      .map((id) => this.#story(id, this.#evidenceOf(id, 0), judgement, 'no process has reported it'));
  }

  #ofDuplicates(): ChaosExplanation[] {
    const { history, options } = this.#run;
    const repeated = options.exactlyOnce
      ? [...history.consumer.repeated].filter(([id]) => !history.log.repeated.has(id))
      : [];
    return spread(repeated, 2 * EXAMINED).map(([id, count]) => {
      const evidence = this.#evidenceOf(id, -2);
      if (options.testsPlugin) return this.#story(id, evidence, PLUGIN_DUPLICATE, `processed ${count} times`);
      const judgement: Judgement = options.program
        ? judgeDuplicate(evidence)
        : [
            options.isRolling ? 'broker' : 'unknown',
            'processed-twice',
            "The run's own consumer got the message again.",
          ];
      return this.#story(id, evidence, judgement, `processed ${count} times`);
    });
  }

  #ofOrder(): ChaosExplanation[] {
    const { history, traffic, options } = this.#run;
    const overtaken = options.ordered ? [...history.consumer.overtaken] : [];
    return spread(overtaken, EXAMINED).map(([id, later]) => {
      const judgement = options.testsPlugin
        ? PLUGIN_DISORDER
        : options.program
          ? judgeOrder(traffic.arrivalsOf(id)[0], traffic.arrivalsOf(later)[0])
          : blameBroker("The run's own consumer got the message too late.");
      return this.#story(id, this.#evidenceOf(id), judgement, `processed after the later message ${later}`);
    });
  }

  #ofSends(): ChaosExplanation[] {
    const { history, traffic, options } = this.#run;
    const unstored = new Set(history.unstored);
    const counts = options.isApplication ? (options.exactlyOnce && history.stored) || [] : history.log.repeated;
    const repeated = [...counts].filter(([id, count]) => count > 1 && history.sent.has(id));
    if (unstored.size + repeated.length === 0) return [];
    const isKept = (id: string): boolean =>
      id.length >= TRACED_CHARS_MIN && (history.sent.get(id)?.at ?? 0) < traffic.uploadsEndAt;
    const stored = [...history.sent.keys()].filter((id) => !unstored.has(id) && isKept(id));
    const seesUploads =
      stored.length > 0 && spread(stored, UPLOAD_CHECKS).every((id) => this.#uploadsOf(id).length > 0);
    const tell = (
      id: string,
      judge: (uploads: Upload[], at: number) => Judgement,
      ending: string,
    ): ChaosExplanation => {
      const { at = 0, process } = history.sent.get(id) ?? {};
      const [uploads, atMs] = [this.#uploadsOf(id), history.timeOf(at)];
      const steps = uploads.slice(0, FAULTS_MAX).map((upload) => this.#uploadStep(upload, 'it'));
      return explanation(id, judge(uploads, at), [
        { atMs, text: `${processName(process)} reported it as sent` },
        ...steps,
        ...this.#faultsWithin(Math.min(atMs, steps[0]?.atMs ?? atMs), atMs + WORK_MS, [process]).flatMap(faultSteps),
        uploads.length === 0 && seesUploads && isKept(id) && { atMs: null, text: 'it never left the program' },
        { atMs: null, text: ending },
      ]);
    };
    const judgeRepeat = (uploads: Upload[]): Judgement =>
      uploads.length > 1
        ? [
            'application',
            'stored-twice',
            'The program sent the message again. Only an idempotent producer or a deduplication id lets the broker drop such a repeat.',
          ]
        : [
            'unknown',
            'stored-twice',
            'The broker has the id several times, but the run did not see the program send it again.',
          ];
    return [
      ...spread([...unstored], EXAMINED).map((id) =>
        tell(
          id,
          (uploads, at) => judgeUnstored(uploads, at, seesUploads && isKept(id), this.#lostByLog.length > 0),
          'it is in no topic',
        ),
      ),
      ...spread(repeated, STORIES_PER_CAUSE).map(([id, count]) => tell(id, judgeRepeat, `stored ${count} times`)),
    ];
  }

  /** Leaves out a match that is only the beginning of a longer id. */
  #uploadsOf(id: string): Upload[] {
    const { traffic, history } = this.#run;
    if (id.length < TRACED_CHARS_MIN) return [];
    const bytes = Buffer.from(id).toString('latin1');
    const reportedAt = history.sent.get(id)?.at ?? Infinity;
    return traffic.uploads.filter(({ text, overlap, at }) => {
      for (
        let found = text.indexOf(bytes, overlap - bytes.length + 1);
        found >= 0;
        found = text.indexOf(bytes, found + 1)
      )
        if (at <= reportedAt || !history.sent.has(id + text[found + bytes.length])) return true;
      return false;
    });
  }

  #uploadStep({ at, hasArrived }: Upload, what: string): Step {
    return {
      atMs: this.#run.history.timeOf(at),
      text: hasArrived ? `${what} reached a node` : `${what} was lost on the link, when the connection ended`,
    };
  }

  /** The end of the process that got this delivery. If the process is unknown, an end that closed the connection stands in. */
  #endAfter({ connection: { process, closedAtMs = Infinity } }: Delivery): ProcessEnd | undefined {
    return this.#run.history.ends.find((end) =>
      process === undefined ? Math.abs(end.atMs - closedAtMs) <= NEAR_MS : end.process === process,
    );
  }

  /** The latest end of a process that had got the message, and after which the message was delivered again. */
  #earlierEndOf(id: string): ProcessEnd | undefined {
    const arrivals = this.#run.traffic.arrivalsOf(id);
    const last = arrivals.pop();
    return arrivals
      .map((one) => this.#endAfter(one))
      .findLast((end) => end !== undefined && end.atMs <= (last?.atMs ?? 0) + NEAR_MS);
  }

  /** Whether the delivery's process went on to finish a message that it got well afterwards. */
  #hasMovedOn({ atMs, connection: { process } }: Delivery, end: ProcessEnd): boolean {
    const { history, traffic } = this.#run;
    for (const [id, [only, again]] of traffic.deliveries)
      if (
        only &&
        !again &&
        only.connection.process === process &&
        only.atMs > atMs + WORK_MS &&
        only.atMs < end.atMs &&
        history.consumer.values.has(id)
      )
        return true;
    return false;
  }

  #faultsWithin(fromMs: number, toMs: number, processes: readonly (number | undefined)[]): ChaosFault[] {
    const concerns = ({ process }: ChaosFault): boolean =>
      process === undefined || processes.length === 0 || processes.includes(process) || processes.includes(undefined);
    return this.#run.history.faults
      .filter((fault) => fault.toMs >= fromMs - NEAR_MS && fault.fromMs <= toMs && concerns(fault))
      .slice(-FAULTS_MAX);
  }

  /** @param holder the index of the arrival whose process matters. */
  #evidenceOf(id: string, holder = -1): Evidence {
    const { traffic, load, tracesAtKill, options } = this.#run;
    const deliveries = traffic.deliveries.get(id) ?? [];
    const arrival = traffic.arrivalsOf(id).at(holder);
    const storedAtMs = load.placeOf(id)?.atMs ?? 0;
    // A plugin's deliveries are not seen, so it counts as working on the message for a while.
    const lastMs = deliveries.at(-1)?.atMs ?? storedAtMs + (options.testsPlugin ? WORK_MS : 0);
    let end = arrival && this.#endAfter(arrival);
    if (arrival && end && (holder === -1 ? this.#hasMovedOn(arrival, end) : end.atMs > lastMs + NEAR_MS))
      end = undefined;
    const processes = deliveries.map(({ connection }) => connection.process);
    return {
      deliveries,
      seesDeliveries: this.#seesDeliveries && traffic.follows(id),
      wasPassedOver: deliveries.length === 0 && this.#wasPassedOver(id),
      end,
      faults: this.#faultsWithin(deliveries[0]?.atMs ?? storedAtMs, Math.max(lastMs, end?.atMs ?? 0) + 100, processes),
      traceAtKill: tracesAtKill.get(id),
      trace: undefined,
      output: undefined,
    };
  }

  #wasPassedOver(id: string): boolean {
    const { messages, traffic, load } = this.#run;
    const [before, after] = [-messages.period, messages.period].map((step) => {
      const others = Array.from({ length: NEIGHBOURS_MAX }, (_, index) =>
        messages.idOf(messages.sequenceOf(id) + step * (index + 1)),
      );
      return traffic.arrivalsOf(
        others.find((other) => load.placeOf(other)?.partition === load.placeOf(id)?.partition) ?? '',
      )[0];
    });
    return (
      before !== undefined && before.connection === after?.connection && Math.abs(after.atMs - before.atMs) <= NEAR_MS
    );
  }

  #story(
    id: string,
    { deliveries, seesDeliveries, faults, end, earlierEnd, traceAtKill, trace, output }: Evidence,
    judgement: Judgement,
    ending: string,
  ): ChaosExplanation {
    const { load, history } = this.#run;
    const place = load.placeOf(id);
    const processings = history.processings.get(id) ?? [];
    const atKill = traceAtKill && traceSteps(traceAtKill, traceAtKill.atMs);
    const final = trace && traceSteps(trace, null).filter(({ text }) => !atKill?.some((step) => step.text === text));
    return explanation(id, judgement, [
      // The delivery can be quicker than the acknowledgement to the sender.
      place && {
        atMs: Math.min(place.atMs, deliveries[0]?.atMs ?? Infinity),
        text: `stored in ${place.topic}, partition ${place.partition}, offset ${place.offset}`,
      },
      ...deliveries.map(({ atMs, hasArrived, connection: { process } }) => ({
        atMs,
        text: hasArrived
          ? `delivered to ${processName(process)}`
          : `sent to ${processName(process)}, but lost when the connection ended`,
      })),
      ...processings.map(({ atMs, process }) => ({
        atMs,
        text: process === undefined ? 'seen among the results' : `processed by process ${process}`,
      })),
      output && this.#uploadStep(output, 'its output'),
      ...(atKill ?? []),
      ...faults.flatMap(faultSteps),
      earlierEnd !== undefined && earlierEnd.by !== 'kill' && earlierEnd !== end && endStep(earlierEnd),
      end !== undefined && end.by !== 'kill' && endStep(end),
      deliveries.length === 0 && seesDeliveries && { atMs: null, text: 'never delivered' },
      ...(final ?? []),
      { atMs: null, text: ending },
    ]);
  }
}

function traceSteps({ recipients }: Trace, atMs: number | null): Step[] {
  if (recipients.length === 0) return [{ atMs, text: 'no durable queue, session or group has it' }];
  return recipients.slice(0, FAULTS_MAX).map((recipient) => {
    const { kind, state, possible = [state], error } = recipient;
    const name = `${RECIPIENT_KINDS[kind]} ${recipientName(recipient)}`;
    if (kind === 'group' && state === 'acknowledged')
      return { atMs, text: `${name} has committed an offset beyond it` };
    if (kind === 'group' && state === 'waiting') return { atMs, text: `${name} has not committed it` };
    return { atMs, text: `${name} counts it as ${possible.join(' or ')}${error ? `, after the error: ${error}` : ''}` };
  });
}
