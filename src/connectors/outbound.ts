/** Passes a partition's messages through the rule to the writer of a sink. */
import type { ActorContext, OpenedPartition, ReceivedMessage, SinkContext, SinkWriter } from '../plugins/index.ts';
import type { Engine } from './engine.ts';
import type {
  ConnectorRecord,
  OpenedInternals,
  Sink,
  SinkInternals,
  SinkKind,
  WriteContext,
  WriterInternals,
} from './kind.ts';
import { LateWrites } from './late-writes.ts';
import { RedrivenMessage } from './record.ts';
import { RedriveGuard } from './redrive.ts';
import { type Deletions, Rule } from './rule.ts';
import { SetAside } from './set-aside.ts';

const STATE_KEY = 'checkpoint';

/** The state topic outlives a topic that is deleted and created again. */
interface Checkpoint {
  readonly topicId: string;
  readonly state: unknown;
  readonly resetAt?: number | undefined;
}

/** Counts each message once, when the commit that passes it has succeeded. Dead letters are counted where they are stored. */
class Tally {
  /** Ascending offsets, as runs of consecutive ones, because a writer may hold millions before it commits. */
  #runs: { readonly outcome: string; from: number; until: number }[] = [];
  /** Replace the outcomes of the runs. Null stands for a dead letter. */
  readonly #changes = new Map<number, string | null>();

  add(outcome: 'written' | 'filtered', offset: number): void {
    const last = this.#runs.at(-1);
    if (last?.outcome === outcome && last.until === offset) last.until++;
    else this.#runs.push({ outcome, from: offset, until: offset + 1 });
  }

  change(offset: number, outcome: 'filtered' | null): void {
    if (this.#changes.get(offset) !== null) this.#changes.set(offset, outcome);
  }

  /** Forgets the messages that will be read again. */
  truncate(next: number): void {
    this.#runs = this.#runs.filter(({ from }) => from < next);
    for (const run of this.#runs.slice(-1)) run.until = Math.min(run.until, next);
    for (const offset of this.#changes.keys()) if (offset >= next) this.#changes.delete(offset);
  }

  commit(next: number, { count }: Pick<SinkContext, 'count'>): void {
    let [written, filtered] = [0, 0];
    for (const run of this.#runs)
      for (; run.from < Math.min(next, run.until); run.from++) {
        const changed = this.#changes.get(run.from);
        const outcome = this.#changes.delete(run.from) ? changed : run.outcome;
        if (outcome === 'written') written++;
        else if (outcome === 'filtered') filtered++;
      }
    this.#runs = this.#runs.filter(({ from, until }) => from < until);
    count('written', written);
    count('filtered', filtered);
  }
}

const storedOf = (message: ReceivedMessage): ReceivedMessage =>
  message instanceof RedrivenMessage ? message.letter : message;

function deletionsOf({ sink: side, unmatched }: Engine['definition'], sink: Sink): Deletions {
  const deletes = side?.kind.deletes?.(side.options);
  if (deletes === false) return 'none';
  return side && unmatched === 'delete' && (deletes || sink.keysOf) ? 'retracted' : 'passed';
}

/** Leaves out the retractions for which the target has no key. */
async function recordsFor(sink: Sink, records: ConnectorRecord[]): Promise<ConnectorRecord[]> {
  const retractions = records.filter(({ isRetraction }) => isRetraction);
  if (sink.keysOf === undefined || retractions.length === 0) return records;
  if (await sink.followsKeys?.((records[0] as ConnectorRecord).topic)) return records;
  const keys = await sink.keysOf(retractions);
  let index = 0;
  return records.filter(({ isRetraction }) => !isRetraction || keys[index++] !== undefined);
}

export async function openWriter(
  engine: Engine,
  commits: SinkKind['commits'],
  sink: Sink,
  opened: OpenedPartition & Partial<OpenedInternals>,
  { state: shared, log }: Pick<ActorContext, 'state' | 'log'>,
): Promise<SinkWriter<never, unknown> & WriterInternals> {
  const { topic, partition, topicId, begin, end, confirmEnd, isCompacted, firstMessage } = opened;
  const stored = commits === 'checkpoints' ? opened.store.get<Checkpoint>(STATE_KEY) : undefined;
  const saved = stored?.topicId === topicId ? stored : undefined;
  const resetAt = opened.resetAt ?? saved?.resetAt;
  const blocker = await SetAside.load(shared, `${topic}/${partition}`);
  const lateWrites =
    commits !== 'transactions' && sink.keysOf && sink.isKeyed !== false
      ? new LateWrites(shared, topicId, partition)
      : undefined;
  const offset = Math.max(
    (await lateWrites?.startOffset(opened.offset)) ?? opened.offset,
    Math.min(begin, opened.offset),
  );
  const writer = await sink.open({
    ...{ topic, partition, topicId, offset, begin, end, confirmEnd, isCompacted, firstMessage },
    ...{ resetAt, state: saved?.state },
  });

  const deletions = deletionsOf(engine.definition, sink);
  const tally = new Tally();
  const redrives = new RedriveGuard(sink, async (messages, context) => {
    // The dead letters of a source name their target, whose messages have passed the rule already.
    if (engine.definition.source) return { count: messages.length, records: await Rule.read(messages, context) };
    const { count, records, unmapped } = await engine.rule.apply(messages, context, deletions);
    return { count, records: (await recordsFor(sink, records)).concat(unmapped) };
  });

  const run = async (
    messages: readonly ReceivedMessage[] | null,
    context: SinkContext<never, unknown>,
  ): Promise<void> => {
    await lateWrites?.checkNotes();
    const applied = await engine.rule.apply(messages ?? [], context, deletions);
    const candidates = await recordsFor(sink, applied.records);
    const keys = lateWrites && candidates.length > 0 ? await sink.keysOf?.(candidates) : undefined;
    // After a late write, only the keyed records are sent again, and nothing is counted or refused a second time.
    const isRepeat = (message: { offset: number }): boolean => offset < opened.offset && message.offset < opened.offset;
    const records = keys
      ? candidates.filter(({ message }, at) => keys[at] !== undefined || !isRepeat(message))
      : candidates;
    let dropped = 0;
    for (const message of messages ?? []) {
      const isDropped = applied.filtered[dropped]?.offset === message.offset;
      if (isDropped) dropped++;
      if (!isRepeat(message)) tally.add(isDropped ? 'filtered' : 'written', message.offset);
    }
    let next = context.next;
    const { internals } = context as typeof context & { internals: SinkInternals };
    const writing: WriteContext = {
      get next() {
        return next;
      },
      messages: messages ?? [],
      refused: applied.unmapped,
      progressed: () => internals.renewDeadlines(),
      skip: (message) => isRepeat(message) || tally.change(message.offset, 'filtered'),
      stopAt(offset) {
        next = Math.min(next, offset);
        context.stopAt(next);
      },
      refuse(message, reason) {
        if (isRepeat(message)) return;
        tally.change(message.offset, null);
        context.reject(storedOf(message), engine.describe(reason));
      },
      get seeksBlocker() {
        return blocker.isWanted(context.now());
      },
      setAside(message, reason) {
        blocker.found(message.offset, engine.describe(reason));
        log.warn(`set offset ${message.offset} of ${topic}/${partition} aside: ${engine.describe(reason)}`);
        writing.refuse(message, reason);
      },
      publish: (output, source) => context.stage(output, storedOf(source)),
      publishVersions: (targets, versions) =>
        internals.stageVersions(
          targets,
          versions.map((version) => ({ ...version, source: storedOf(version.source) })),
          (offset) => writing.stopAt(offset ?? messages?.[0]?.offset ?? next),
        ),
      async checkpoint(offset, state) {
        const isEmpty = state === undefined && resetAt === undefined;
        opened.store.set(STATE_KEY, isEmpty ? undefined : ({ topicId, state, resetAt } satisfies Checkpoint));
        await context.commit(offset);
        tally.commit(offset, context);
      },
    };
    const unread = messages?.[applied.count];
    if (unread !== undefined) writing.stopAt(unread.offset);
    for (const [message, reason] of applied.refused) writing.refuse(message, reason);
    const admitted = messages === null ? [] : await redrives.admit(records, context, writing);
    const write = (stillLeads?: WriteContext['stillLeads']) =>
      writer.write(admitted, stillLeads ? Object.assign(writing, { stillLeads }) : writing);
    if (messages === null) await writer.idle?.(writing);
    else if (keys?.some((key) => key !== undefined))
      await lateWrites?.guard(messages[0]?.offset ?? offset, internals.confirmLeader, write);
    else await write();
    if (commits === 'transactions' && messages !== null)
      for (const { offset } of await context.commit(next)) tally.change(offset, null);
    if (next < context.next) tally.truncate(next);
    if (commits !== 'checkpoints') tally.commit(next, context);
    await blocker.report();
    if (next >= opened.offset) await lateWrites?.repaired();
  };

  return {
    offset: offset < opened.offset ? offset : writer.offset,
    ...(writer.storedOffsets && { storedOffsets: () => engine.guard(() => writer.storedOffsets?.() ?? new Map()) }),
    // Files have no order across partitions, and commit too rarely to be waited for.
    keepsKeyOrder: commits !== 'checkpoints' || sink.keysOf !== undefined,
    write: (messages, context) => engine.guard(() => run(messages, context)),
    ...((writer.idle || lateWrites) && { idle: (context) => engine.guard(() => run(null, context)) }),
    close: () => engine.guard(() => writer.close?.()),
  };
}
