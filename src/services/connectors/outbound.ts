/** Passes a partition's messages through the rule to the writer of a sink. */
import type { OpenedPartition, ReceivedMessage, SinkContext, SinkWriter } from '../../plugins/index.ts';
import type { Engine } from './engine.ts';
import type { ConnectorRecord, Sink, SinkInternals, SinkKind, WriteContext } from './kind.ts';
import { RedrivenMessage } from './record.ts';
import { RedriveGuard } from './redrive.ts';
import { type Deletions, Rule } from './rule.ts';

const STATE_KEY = 'checkpoint';

/** The state topic outlives a topic that is deleted and created again. */
interface Checkpoint {
  readonly topicId: string;
  readonly state: unknown;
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
  opened: OpenedPartition,
): Promise<SinkWriter<never, unknown>> {
  const { topic, partition, topicId, offset, end, confirmEnd, isCompacted, firstMessage } = opened;
  const saved = commits === 'checkpoints' ? opened.store.get<Checkpoint>(STATE_KEY) : undefined;
  const state = saved?.topicId === topicId ? saved.state : undefined;
  const writer = await sink.open({
    topic,
    partition,
    topicId,
    offset,
    end,
    confirmEnd,
    isCompacted,
    firstMessage,
    state,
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
    const applied = await engine.rule.apply(messages ?? [], context, deletions);
    const records = await recordsFor(sink, applied.records);
    let dropped = 0;
    for (const { offset } of messages ?? []) {
      const isDropped = applied.filtered[dropped]?.offset === offset;
      if (isDropped) dropped++;
      tally.add(isDropped ? 'filtered' : 'written', offset);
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
      skip: ({ offset }) => tally.change(offset, 'filtered'),
      stopAt(offset) {
        next = Math.min(next, offset);
        context.stopAt(next);
      },
      refuse(message, reason) {
        tally.change(message.offset, null);
        context.reject(storedOf(message), engine.describe(reason));
      },
      publish: (output, source) => context.stage(output, storedOf(source)),
      publishVersions: (targets, versions) =>
        internals.stageVersions(
          targets,
          versions.map((version) => ({ ...version, source: storedOf(version.source) })),
          (offset) => writing.stopAt(offset ?? messages?.[0]?.offset ?? next),
        ),
      async checkpoint(offset, state) {
        opened.store.set(STATE_KEY, state === undefined ? undefined : ({ topicId, state } satisfies Checkpoint));
        await context.commit(offset);
        tally.commit(offset, context);
      },
    };
    const unread = messages?.[applied.count];
    if (unread !== undefined) writing.stopAt(unread.offset);
    for (const [message, reason] of applied.refused) writing.refuse(message, reason);
    await (messages === null
      ? writer.idle?.(writing)
      : writer.write(await redrives.admit(records, context, writing), writing));
    if (commits === 'transactions' && messages !== null)
      for (const { offset } of await context.commit(next)) tally.change(offset, null);
    if (next < context.next) tally.truncate(next);
    if (commits !== 'checkpoints') tally.commit(next, context);
  };

  return {
    offset: writer.offset,
    // Files have no order across partitions, and commit too rarely to be waited for.
    keepsKeyOrder: commits !== 'checkpoints' || sink.keysOf !== undefined,
    write: (messages, context) => engine.guard(() => run(messages, context)),
    ...(writer.idle && { idle: (context) => engine.guard(() => run(null, context)) }),
    close: () => engine.guard(() => writer.close?.()),
  };
}
