/** Finds a message in the queues of this coordinator that should get it. It reads only their indexes. */
import { Page } from '../../src/core/delivery/index/page.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { finishedState, type Inquiry, unfinishedState } from '../../src/core/delivery/whereabouts.ts';
import type { StoredMessage } from '../../src/model/message.ts';
import type { CoordinatorTraces, QueueTrace, TracedMessage, Whereabouts } from '../../src/model/queues/trace.ts';
import type { Addressee } from './extension.ts';
import type { Queues, Reads } from './roles.ts';

const TRACES_MAX = 500;
const NO_BATCH = new Uint8Array(0);

export function traceMessage(engine: Reads, traced: TracedMessage, then: (traces: CoordinatorTraces) => void): void {
  const log = engine.client.topics.get(traced.topic)?.partitions[traced.partition];
  if (log === undefined) {
    then({ traces: [], complete: false });
    return;
  }
  const message = {
    ...traced,
    value: traced.value ?? null,
    log,
    logOffset: traced.offset,
    batch: NO_BATCH,
    topicSequence: null,
  };
  const steps = trace(engine, message, traced.value !== undefined);
  engine.reader.until((waiter) => {
    const { done, value } = steps.next();
    if (done) then(value);
    else engine.pages.load(...value, waiter);
    return done === true;
  });
}

/** Yields each page that must be loaded before it goes on. */
type Search<Result> = Generator<[Queue, Page], Result>;

function* trace(engine: Reads, message: StoredMessage, hasValue: boolean): Search<CoordinatorTraces> {
  const traces: QueueTrace[] = [];
  for (const addressee of [...addresseesOf(engine, message)]) {
    const indexed = addressee.queue === null ? undefined : yield* search(engine, addressee.queue as Queue, message);
    const found = whereabouts(engine, addressee, message, hasValue, indexed);
    if (found === null) continue;
    if (traces.length === TRACES_MAX) return { traces, complete: false };
    traces.push({ ...addressee.recipient, ...found });
  }
  return { traces, complete: true };
}

function* search({ state }: Queues, queue: Queue, { log, logOffset }: StoredMessage): Search<Inquiry['indexed']> {
  for (const index of queue.window.indexes)
    for (let position = 0; state.has(queue); ) {
      const [entry] = index.from(position, { log, from: logOffset, before: logOffset + 1 });
      if (entry === undefined) break;
      if (!(entry instanceof Page)) return { entry, shelf: index.shelf };
      position = Math.max(position, entry.position);
      yield [queue, entry];
    }
  return undefined;
}

function* addresseesOf({ state, extensions }: Queues, message: StoredMessage): Generator<Addressee> {
  const followers = state.followers.get(message.topic);
  for (const queue of state.visible()) {
    const { ref, extension } = queue;
    const recipient = { kind: 'queue', name: ref.name } as const;
    if ('topic' in ref) {
      if (ref.topic === message.topic && ref.partition === message.partition) yield { recipient, queue, since: 0 };
    } else if (extension === undefined)
      yield { recipient, queue, since: followers?.has(queue.id) ? queue.boundAt : null };
  }
  for (const follower of followers ?? [])
    if (typeof follower === 'string') yield* extensions.get(follower)?.addressees?.(message) ?? [];
}

/** Null for a queue that neither has the message nor should get it. */
function whereabouts(
  engine: Reads,
  { queue: handle, since, isRecreated = false, otherwise, deadLetterTopic: target }: Addressee,
  message: StoredMessage,
  hasValue: boolean,
  indexed: Inquiry['indexed'],
): (Whereabouts & Pick<QueueTrace, 'deadLetterTopic'>) | null {
  const queue = handle as Queue | null;
  const filter = queue === null ? undefined : engine.filterOf(queue);
  const passes = filter?.readsValue && !hasValue ? 'loading' : filter?.(message, queue as Queue);
  const inquiry: Inquiry = {
    message,
    now: engine.now,
    passesFilter: passes !== false,
    routedSince: since ?? 0,
    isRecreated,
    indexed,
  };
  const unfinished = queue && unfinishedState(queue, inquiry);
  if (unfinished !== null || since === null) return unfinished;
  const isRouted = queue?.window.backlog.indexed !== false;
  if (isRouted && (engine.state.routed.get(message.log) ?? Number.POSITIVE_INFINITY) <= message.offset)
    return { state: 'waiting', reason: 'it is not routed yet' };
  if (otherwise !== undefined || queue === null) return otherwise ?? null;
  if (passes === 'loading') return { state: 'unknown', reason: "it is finished, or did not match the queue's filter" };
  const deadLetterTopic = target ?? queue.settings.deadLetterTopic;
  return { ...finishedState(queue, inquiry), ...(deadLetterTopic && { deadLetterTopic }) };
}
