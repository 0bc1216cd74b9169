/** Passes a partition's messages through the rule to the writer of a sink. */
import type { OpenedPartition, ReceivedMessage, SinkContext, SinkWriter } from '../plugins/index.ts';
import type { Engine } from './engine.ts';
import type { Sink, SinkKind, WriteContext } from './kind.ts';

const STATE_KEY = 'checkpoint';

/** The state topic outlives a topic that is deleted and created again. */
interface Checkpoint {
  readonly topicId: string;
  readonly state: unknown;
}

/** Counts the messages of one call as they are checkpointed, and the rest when it has succeeded. */
class Tally {
  /** Ascending offsets. */
  readonly #offsets = { written: [] as number[], filtered: [] as number[] };

  add(outcome: 'written' | 'filtered', offset: number): void {
    if (this.#offsets[outcome].at(-1) !== offset) this.#offsets[outcome].push(offset);
  }

  /** Forgets the messages that will be read again, or have become dead letters. */
  remove(isRemoved: (offset: number) => boolean): void {
    for (const outcome of ['written', 'filtered'] as const)
      this.#offsets[outcome] = this.#offsets[outcome].filter((offset) => !isRemoved(offset));
  }

  commit(next: number, { count }: Pick<SinkContext, 'count'>): void {
    for (const [outcome, offsets] of Object.entries(this.#offsets)) {
      const pending = offsets.findIndex((offset) => offset >= next);
      count(outcome, offsets.splice(0, pending < 0 ? offsets.length : pending).length);
    }
  }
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

  const run = async (
    messages: readonly ReceivedMessage[] | null,
    context: SinkContext<never, unknown>,
  ): Promise<void> => {
    const applied = await engine.rule.apply(messages ?? [], context);
    const tally = new Tally();
    for (const { message } of applied.records) tally.add('written', message.offset);
    for (const { offset } of applied.filtered) tally.add('filtered', offset);
    const refused = new Set<number>();
    let next = context.next;
    const writing: WriteContext = {
      get next() {
        return next;
      },
      messages: messages ?? [],
      stopAt(offset) {
        next = Math.min(next, offset);
        context.stopAt(next);
      },
      refuse(message, reason) {
        refused.add(message.offset);
        context.reject(message, engine.describe(reason));
      },
      publish: context.stage,
      async checkpoint(offset, state) {
        opened.store.set(STATE_KEY, state === undefined ? undefined : ({ topicId, state } satisfies Checkpoint));
        await context.commit(offset);
        tally.remove((one) => refused.has(one));
        tally.commit(offset, context);
      },
    };
    const unread = messages?.[applied.count];
    if (unread !== undefined) writing.stopAt(unread.offset);
    for (const [message, reason] of applied.refused) writing.refuse(message, reason);
    await (messages === null ? writer.idle?.(writing) : writer.write(applied.records, writing));
    if (commits === 'transactions' && messages !== null)
      for (const { offset } of await context.commit(next)) refused.add(offset);
    if (refused.size > 0) tally.remove((one) => refused.has(one));
    tally.commit(next, context);
  };

  return {
    offset: writer.offset,
    write: (messages, context) => engine.guard(() => run(messages, context)),
    ...(writer.idle && { idle: (context) => engine.guard(() => run(null, context)) }),
    close: () => engine.guard(() => writer.close?.()),
  };
}
