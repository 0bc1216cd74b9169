/** Serves the scheduling requests of one tenure, and runs its delivery and cleaning. */

import { unreachable } from '../../src/base/assert.ts';
import { denyIndirect, onTopic } from '../../src/core/access/indirect.ts';
import { Review } from '../../src/core/access/review.ts';
import { checkDueTime, type Measure, measureRecords } from '../../src/core/delivery/schedule/admission.ts';
import { ENTRY_BYTES } from '../../src/core/delivery/schedule/due-index.ts';
import type { Receipt, Target } from '../../src/core/delivery/schedule/schedule.ts';
import { seenBytes } from '../../src/core/delivery/schedule/seen-ids.ts';
import { ENDED_USER } from '../../src/core/delivery/schedule/senders.ts';
import type { ReviewQuery } from '../../src/model/access/delegations.ts';
import { storageRefusal } from '../../src/model/budgets/app-storage.ts';
import { type Fault, failed, fault, ok, type Result, TOPIC_GONE } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import { inOrderOfLoss, undoEntries } from '../../src/model/operations/undo.ts';
import { formatHandle, HELD, type ScheduleHandle } from '../../src/model/queues/schedule.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { SchedulingReply, SchedulingRequest } from '../../src/requests/calls/scheduling.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import { askCatalog } from '../messaging/ask-catalog.ts';
import { partitionAt } from '../requests/topics.ts';
import { Deduplication } from './deduplication.ts';
import { Dispatcher } from './dispatcher.ts';
import { Forwarder } from './forwarding.ts';
import { HalfMessageCalls } from './half-message-calls.ts';
import { enterMessages } from './intake.ts';
import { listScheduled } from './listing.ts';
import { PayloadLog } from './payload-log.ts';
import { Repeater } from './repeater.ts';
import type { Tenure } from './tenure.ts';

type Outcome = Result<SchedulingReply>;

const CLEAN_INTERVAL_MS = 30_000;
const GIVE_UP_MS_MAX = 5_000;
/** What a request may add beside its entries: a receipt, a sender or the state of a half message. */
const REQUEST_BYTES = KIB;
/** The recorded users may take as much memory as the entries, and always this much. */
const SENDER_BYTES_MIN = MIB;

export class SchedulerCalls {
  readonly #tenure: Tenure;
  readonly #payloads: PayloadLog;
  readonly #dispatcher: Dispatcher;
  readonly #halves: HalfMessageCalls;
  readonly #repeater: Repeater;
  readonly #deduplication: Deduplication;
  readonly #forwarder: Forwarder;

  /** The state log must be writable. */
  constructor(tenure: Tenure) {
    this.#tenure = tenure;
    this.#payloads = new PayloadLog(tenure);
    this.#dispatcher = new Dispatcher(tenure, this.#payloads);
    this.#halves = new HalfMessageCalls(tenure, this.#payloads, this.#dispatcher);
    this.#repeater = new Repeater(tenure, this.#payloads, this.#dispatcher);
    this.#deduplication = new Deduplication(tenure);
    this.#forwarder = new Forwarder(tenure, this.#payloads, (target) => this.#dispatcher.isIdle(target));
    this.#catchUpWithClock();
    this.followClock();
    this.#repeater.start();
    for (const target of tenure.schedule.targets()) this.#dispatcher.wake(target);
    this.#forwarder.wake();
    this.#cleanLater();
    this.#payloads.eraseInRounds();
  }

  topicsChanged(deleted: boolean): void {
    this.#dispatcher.topicsChanged();
    if (deleted) this.#forwarder.wake();
  }

  /** The targets that clients can see. */
  get #liveTargets(): Target[] {
    const { schedule, services } = this.#tenure;
    return schedule.targets().filter(({ id }) => !services.client.metadata.isKept(id.topic));
  }

  /** No leader has followed the steps since the log's last write. */
  #catchUpWithClock(): void {
    const { log, context } = this.#tenure.services;
    const { time } = context;
    this.#tenure.steppedMs = time.steppedMs - (log.writtenAt === 0 ? 0 : time.steppedSince(log.writtenAt));
  }

  /** The caller must hold the outcome back until the log has committed. */
  serve(ask: SchedulingRequest, done: (outcome: Outcome) => void): void {
    // A half message is decided even then, because its producer does not repeat the decision.
    if ('topic' in ask && ask.call !== 'resolveMessage' && this.#tenure.services.client.metadata.isKept(ask.topic))
      done({ ok: false, fault: TOPIC_GONE });
    else this.#serve(ask, done);
  }

  #serve(ask: SchedulingRequest, done: (outcome: Outcome) => void): void {
    switch (ask.call) {
      case 'schedule':
        this.#schedule(ask, done);
        break;
      case 'cancelScheduled':
        done(this.#cancel(ask));
        break;
      case 'reschedule':
        done(this.#reschedule(ask));
        break;
      case 'listScheduled':
        listScheduled(this.#tenure, this.#payloads, ask, done);
        break;
      case 'countScheduled':
        if (ask.sizes) done(this.#sizes());
        else done(ask.review === undefined ? this.#count() : this.#review(ask.review));
        break;
      case 'prepareMessage':
        this.#prepare(ask, done);
        break;
      case 'resolveMessage':
        done(this.#halves.resolve(ask));
        break;
      case 'claimChecks':
        this.#halves.claim(ask, done);
        break;
      case 'repeat':
        this.#tenure.lookUp(ask.topic, (topic) => done(topic.ok ? this.#repeater.put(ask, topic.value) : topic));
        break;
      case 'removeRepeat':
        done(this.#repeater.remove(ask));
        break;
      case 'listRepeats':
        this.#tenure.lookUp(ask.topic, (topic) => done(topic.ok ? this.#repeater.list(ask, topic.value) : topic));
        break;
      default:
        unreachable(ask);
    }
  }

  /** Makes each delay keep its remaining time after a step of the clock. Call it between other work. */
  followClock(): void {
    const { schedule, services } = this.#tenure;
    const shiftMs = services.context.time.steppedMs - this.#tenure.steppedMs;
    if (shiftMs === 0) return;
    this.#tenure.steppedMs += shiftMs;
    services.log.propose({ type: 'payloadEnd', offset: schedule.payloadEnd, shiftMs });
    services.log.requestSnapshot();
    this.#repeater.realign(shiftMs);
  }

  /** The clock is truncated to milliseconds, so delays count from the next one. */
  get #nextMillisecond(): number {
    return this.#tenure.now + 1;
  }

  /** The time from which the limit on delays counts. A client may already set its dates by a clock that has stepped forward. */
  #limitStart(isDate: boolean): number {
    return this.#nextMillisecond + (isDate ? Math.max(0, this.#tenure.services.context.time.expectedStepMs) : 0);
  }

  /** What to add to the request's times. The node that has computed them may not have taken the same steps yet. */
  #baseTimeOf({ relative, delayedAt }: RequestOf<'schedule'>): number {
    if (relative === true) return this.#nextMillisecond;
    return delayedAt === undefined ? 0 : Math.round(this.#tenure.services.context.time.steppedSince(delayedAt));
  }

  #prepare(ask: RequestOf<'prepareMessage'>, done: (outcome: Outcome) => void): void {
    const refusal = this.#halves.refusal(ask);
    if (refusal !== null) done({ ok: false, fault: refusal });
    else
      this.#schedule({ ...ask, call: 'schedule', times: [HELD] }, (held) =>
        done(held.ok ? this.#halves.track(ask, (held.value.handles[0] as ScheduleHandle).id) : held),
      );
  }

  #schedule(ask: RequestOf<'schedule'>, done: (outcome: Result<ReplyOf<'schedule'>>) => void): void {
    this.#tenure.lookUp(ask.topic, (topic) => {
      const baseTime = this.#baseTimeOf(ask);
      const { steppedMs } = this.#tenure;
      const repeated = this.#repeated(ask);
      if (repeated !== null) return done(repeated);
      const sizes = topic.ok ? this.#admit(ask, baseTime, topic.value) : topic;
      if (!sizes.ok) return this.#refuse(ask, sizes.fault, done);
      const duplicates = this.#deduplication.duplicates(ask);
      if (duplicates?.includes(false) === false)
        return done(ok(this.#enter(ask, baseTime, 0, sizes.value, duplicates)));
      const bytes = (ask.ids ?? []).reduce(
        (sum, { id }) => sum + seenBytes(id),
        REQUEST_BYTES + ENTRY_BYTES * ask.times.length,
      );
      const full = this.#checkMemory(bytes);
      if (full !== null) return this.#refuse(ask, full, done);
      this.#tenure.admitted.add(bytes);
      this.#payloads.append(ask.batch, (offset) => {
        this.#tenure.admitted.add(-bytes);
        if (!offset.ok) return done(offset);
        const retried = this.#repeated(ask);
        if (retried !== null) return done(retried);
        const shiftedBase = hasDates(ask) ? 0 : baseTime + this.#tenure.steppedMs - steppedMs;
        const reply = this.#enter(ask, shiftedBase, offset.value, sizes.value, this.#deduplication.duplicates(ask));
        this.#addOffsets(ask, reply, (whole) => done(ok(whole)));
      });
    });
  }

  /** A deleted topic whose messages take room here is given up before a message is refused for lack of it. */
  #refuse(ask: RequestOf<'schedule'>, fault: Fault, done: (outcome: Result<ReplyOf<'schedule'>>) => void): void {
    const { schedule, services } = this.#tenure;
    const { client, context } = services;
    const isShort = fault.code === 'SCHEDULER_FULL' || fault.overShare === true;
    const waiting = new Map<TopicId, number>();
    for (const target of isShort ? schedule.targets() : [])
      waiting.set(target.id.topic, (waiting.get(target.id.topic) ?? 0) + target.waiting.count);
    const kept = [...undoEntries(client.metadata.documents).values()].filter((entry) => entry.kind === 'topic');
    const [first] = inOrderOfLoss(kept, ({ topic }) => waiting.get(topic) ?? 0);
    if (first === undefined) return void done({ ok: false, fault });
    const reason = 'new delayed messages needed the room';
    const forget = { type: 'undo', step: { action: 'forget', ids: [first.id], reason } } as const;
    askCatalog(context, forget, context.monotonic() + GIVE_UP_MS_MAX, () =>
      this.#tenure.after(0, () => {
        if (client.metadata.storedTopic(first.topic) !== undefined) return done({ ok: false, fault });
        context.log.warn({ topic: first.subject }, 'gave up a deleted topic that was kept for undo, to make room');
        this.#dispatcher.dropReleased(first.topic);
        this.#schedule(ask, done);
      }),
    );
  }

  /** Deduplicated messages without a delay stand in for a produce request, whose response waits for the append. */
  #addOffsets(
    ask: RequestOf<'schedule'>,
    reply: ReplyOf<'schedule'>,
    then: (reply: ReplyOf<'schedule'>) => void,
  ): void {
    const { handles, duplicates } = reply;
    if (duplicates?.includes(false) !== true || ask.relative !== true || ask.times.some((time) => time > 0))
      then(reply);
    else
      this.#dispatcher.watch(
        this.#tenure.schedule.target(ask) as Target,
        handles.filter((_, index) => !duplicates[index]).map(({ id }) => id),
        (offsets) =>
          then({
            ...reply,
            offsets: handles.map(({ id }, index) => (duplicates[index] ? -1 : (offsets.get(id) ?? -1))),
          }),
      );
  }

  /** The original outcome, if the request is a retry. */
  #repeated(ask: RequestOf<'schedule'>): Result<ReplyOf<'schedule'>> | null {
    const receipt = ask.token === undefined ? undefined : this.#tenure.schedule.receipt(ask.token);
    return receipt === undefined ? null : ok(this.#replyTo(ask, receipt));
  }

  #replyTo(ask: RequestOf<'schedule'>, receipt: Receipt): ReplyOf<'schedule'> {
    const own = handlesOf(ask, receipt);
    return {
      call: 'schedule',
      handles: own.map((handle, index) => handle ?? this.#deduplication.originalOf(ask, index)),
      ...(ask.ids && { duplicates: own.map((handle) => handle === null) }),
    };
  }

  #admit(ask: RequestOf<'schedule'>, baseTime: number, topic: Topic): Result<Measure[]> {
    const { schedule, services } = this.#tenure;
    const { messagesMax } = services.limits;
    const delayMsMax = Math.max(services.limits.delayMsMax, ask.delayMsAllowed ?? 0);
    const partition = partitionAt(topic, ask);
    if (!partition.ok) return partition;
    const now = this.#nextMillisecond;
    const start = this.#limitStart(hasDates(ask));
    for (const time of ask.times) {
      const refusal = checkDueTime(baseTime + time, start, delayMsMax);
      if (refusal !== null) return { ok: false, fault: refusal };
    }
    if (schedule.count + ask.times.length > messagesMax)
      return failed(
        'SCHEDULER_FULL',
        `the scheduler of ${topic.name}/${ask.partition} holds ${schedule.count} messages; the limit is ${messagesMax}`,
      );
    const exceeded =
      storageRefusal(services.client.metadata.documents, topic.name) ??
      this.#checkSender(ask) ??
      this.#deduplication.refusal(ask);
    return exceeded === null
      ? measureRecords(ask.batch, ask.times.length, topic, services.crc32c, now)
      : { ok: false, fault: exceeded };
  }

  #checkMemory(bytes: number): Fault | null {
    const { budget } = this.#tenure.services;
    if (!budget.fits(bytes)) this.#forgetIdle();
    return budget.fits(bytes) ? null : budget.refusal('SCHEDULER_FULL', 'more waiting messages');
  }

  #forgetIdle(): void {
    this.#deduplication.expire();
    this.#tenure.schedule.recharge();
  }

  #checkSender({ delegation, times }: RequestOf<'schedule'>): Fault | null {
    if (delegation === undefined) return null;
    const { schedule, services } = this.#tenure;
    const { bytes, bytesByUser, messagesByUser } = schedule.senderMemory;
    const { messagesMax } = services.limits;
    const bytesMax = Math.max(SENDER_BYTES_MIN, ENTRY_BYTES * messagesMax);
    const allowance = services.security.allowance(delegation.runAs);
    const { freeBytes } = services.budget;
    if (bytes >= bytesMax)
      return fault(
        'SCHEDULER_FULL',
        `the senders of the waiting messages take ${bytes} bytes; the limit is ${bytesMax}`,
      );
    const room = Math.floor(freeBytes / ENTRY_BYTES);
    return (
      messagesByUser.check(allowance, times.length, {
        name: 'delayedMessages',
        size: messagesMax,
        used: schedule.count,
        room,
      }) ?? bytesByUser.check(allowance, 1, { name: 'senderRecords', size: bytesMax, used: bytes, room: freeBytes })
    );
  }

  #enter(
    ask: RequestOf<'schedule'>,
    baseTime: number,
    baseOffset: number,
    sizes: readonly Measure[],
    duplicates: readonly boolean[] | undefined,
  ): ReplyOf<'schedule'> {
    const { token, times } = ask;
    const messages = times
      .map((time, index) => ({ deliverAt: baseTime + time, offset: baseOffset + index, ...(sizes[index] as Measure) }))
      .filter((_, index) => !duplicates?.[index]);
    const receipt = {
      firstId: enterMessages(this.#tenure, this.#dispatcher, ask, messages, hasDates(ask)),
      baseTime,
      ...(duplicates?.includes(true) && { dropped: duplicates.map(Number).join('') }),
    };
    if (duplicates !== undefined) this.#deduplication.remember(ask, handlesOf(ask, receipt));
    if (token !== undefined && (messages.length > 0 || duplicates === undefined))
      this.#tenure.services.log.propose({ type: 'receipt', token, ...receipt });
    return this.#replyTo(ask, receipt);
  }

  #cancel({ call, validateOnly, ...handle }: RequestOf<'cancelScheduled'>): Outcome {
    const { schedule, services } = this.#tenure;
    const waiting = schedule.find(handle);
    if (waiting === undefined) return notWaiting(handle);
    if (validateOnly) return ok({ call });
    services.log.propose({ ...waiting, type: 'cancelled' });
    services.context.count('scheduled_cancelled', 1);
    return ok({ call });
  }

  #reschedule({ call, to, relative, ...handle }: RequestOf<'reschedule'>): Outcome {
    const { schedule, services } = this.#tenure;
    const isDate = relative !== true;
    const deliverAt = isDate ? to : this.#nextMillisecond + to;
    const refusal = checkDueTime(deliverAt, this.#limitStart(isDate), services.limits.delayMsMax);
    if (refusal !== null) return { ok: false, fault: refusal };
    const waiting = schedule.find(handle);
    if (waiting === undefined) return notWaiting(handle);
    services.log.propose({ ...waiting, type: 'rescheduled', to: deliverAt, ...(isDate && { isDate }) });
    this.#dispatcher.wake(schedule.target(handle) as Target);
    return ok({ call, handle: { ...handle, deliverAt } });
  }

  #count(): Outcome {
    const parts = this.#liveTargets
      .filter(({ waiting }) => waiting.count > 0)
      .map(({ id, waiting }) => ({ ...id, messages: waiting.count, deliverAt: waiting.nextDue }));
    const counts = new Map<TopicId, number>();
    for (const { topic } of this.#tenure.schedule.repeats.all())
      if (!this.#tenure.services.client.metadata.isKept(topic)) counts.set(topic, (counts.get(topic) ?? 0) + 1);
    const repeats = counts.size > 0 && { repeating: [...counts.keys()], repeatCounts: [...counts] };
    const appending = this.#liveTargets.flatMap(({ id, moving }) => (moving.length > 0 ? id.topic : []));
    return ok({ call: 'countScheduled', parts, appending, ...repeats });
  }

  #sizes(): Outcome {
    const targets = this.#liveTargets.filter(({ waiting }) => waiting.count > 0);
    const sizes = targets.map(({ id, waiting }) => [id.topic, waiting.payloadBytes] as const);
    return ok({ call: 'countScheduled', parts: [], sizes });
  }

  /** A delayed message is cancelled when it is due, because no account can have the name that it gets here. */
  #endUser(user: string): void {
    const { schedule, services } = this.#tenure;
    const runAs = { user: user + ENDED_USER, address: '', account: true } as const;
    for (const target of schedule.targets()) {
      const { id, waiting, senders, nextId, epoch, sequence } = target;
      const own = senders.runs.find(({ delegation }) => delegation.runAs.user === user);
      // An assignment would also cover the messages without a user.
      if (own === undefined || senders.count < waiting.count) continue;
      const assigned = { ...own.delegation, runAs };
      services.log.propose({ ...id, type: 'target', nextId, epoch, sequence, assigned, replaced: user });
      this.#dispatcher.retry(target);
    }
    this.#repeater.removeAllOf(user);
  }

  #review(query: ReviewQuery): Outcome {
    const { schedule, services } = this.#tenure;
    if (query.endUser !== undefined) this.#endUser(query.endUser);
    const review = new Review(services.security, query);
    for (const target of schedule.targets()) {
      const { id, waiting, senders, nextId, epoch, sequence } = target;
      const topic = services.client.topics.get(id.topic);
      if (topic === undefined) continue;
      const rights = [onTopic('write', topic.name)];
      const refused = [...new Set(senders.runs.map(({ delegation }) => delegation))].filter(
        ({ runAs, rights }) => !runAs.user.endsWith(ENDED_USER) && denyIndirect(services.security, runAs, rights),
      );
      for (const sender of senders.count < waiting.count ? [undefined, ...refused] : refused) {
        const needed = query.assign === undefined ? (sender?.rights ?? rights) : rights;
        const runAs = review.visit('delayed', topic.name, sender?.runAs, needed);
        if (runAs === undefined) continue;
        const replaced = sender && { replaced: sender.runAs.user };
        services.log.propose({
          ...id,
          type: 'target',
          nextId,
          epoch,
          sequence,
          assigned: { runAs, rights },
          ...replaced,
        });
        this.#dispatcher.retry(target);
      }
    }
    this.#repeater.review(review);
    return ok({ call: 'countScheduled', parts: [], findings: review.findings });
  }

  #cleanLater(): void {
    this.#tenure.after(CLEAN_INTERVAL_MS, () => {
      this.#dispatcher.dropDeleted();
      this.#forwarder.wake();
      this.#halves.reportAbandoned();
      this.#repeater.dropDeleted();
      this.#forgetIdle();
      this.#payloads.clean(() => this.#cleanLater());
    });
  }
}

const hasDates = ({ relative, delayedAt }: RequestOf<'schedule'>): boolean =>
  relative !== true && delayedAt === undefined;

/** Null stands for a duplicate. */
function handlesOf({ topic, partition, times }: RequestOf<'schedule'>, receipt: Receipt): (ScheduleHandle | null)[] {
  let id = receipt.firstId;
  return times.map((time, index) =>
    receipt.dropped?.[index] === '1' ? null : { topic, partition, deliverAt: receipt.baseTime + time, id: id++ },
  );
}

const notWaiting = (handle: ScheduleHandle): Outcome =>
  failed('UNKNOWN_SCHEDULED', `no waiting message has the handle ${formatHandle(handle)}`);
