/**
 * The retention workload. An operator shortens the retention of topics, or its default, and takes that back among the
 * faults. So does another at the source of a mirror. An undone mistake may lose no record, on any replica or the standby.
 */
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { undoEntry } from '../../../src/model/operations/undo.ts';
import { TOPIC_DEFAULTS, type Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import type { Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { FROM, mirrorCommand, startSource } from '../mirror/source.ts';
import { Broker } from '../queues/broker.ts';
import { hideQueued, QUEUED_PREFIX } from './hidden-messages.ts';

const LONG_MS = TOPIC_DEFAULTS.retentionMs;
const SHORT_MS = 7;
const RAISED_MS = LONG_MS + 1;

class Operator {
  readonly run: Run;
  readonly broker: Broker;
  readonly #client;
  readonly #isSource: boolean;
  #mistakes = 0;

  constructor(run: Run, node?: SimulatedNode, name = node ? 'source-operator' : 'operator') {
    this.run = run;
    this.#isSource = node !== undefined;
    this.broker = new Broker(run, node);
    this.#client = run.cluster.client(name, node);
  }

  #nextId(): string {
    return `${this.#isSource ? 'source' : 'own'}${++this.#mistakes}`;
  }

  *alter({ name }: Topic, retentionMs: number): Task {
    const undo = this.#nextId();
    yield* this.run.cluster.call(this.#client, { call: 'alterTopic', name, settings: { retentionMs }, undo });
  }

  *alterDefault(value: string | null): Task {
    const changes = [{ key: 'topics.retentionMs', value }];
    const undo = this.#nextId();
    yield* this.run.cluster.call(this.#client, { call: 'alterSettings', changes, validateOnly: false, undo });
  }

  /** Also undoes a mistake that a delayed attempt has made again. */
  *undoAll(isQueued = false): Task {
    const { cluster } = this.run;
    for (;;) {
      const [listed] = yield* cluster.pipeline(this.#client, [{ call: 'undo', action: 'list' }]);
      const own = listed?.entries.find(
        ({ subject }) => subject.startsWith(QUEUED_PREFIX) === isQueued && (subject !== 'mirrored' || this.#isSource),
      );
      if (listed && own === undefined) return;
      const [undone] = own
        ? yield* cluster.pipeline(this.#client, [{ call: 'undo', action: 'apply', id: own.id }])
        : [];
      if (!undone) yield* cluster.reconnect(this.#client);
    }
  }

  *beginOf({ id: topic }: Topic): Task<number> {
    const parts = [{ topic, partition: id<PartitionIndex>(0), at: 'begin' } as const];
    for (; ; yield* this.run.cluster.reconnect(this.#client)) {
      const [part] = (yield* this.run.cluster.call(this.#client, { call: 'offsets', parts })).parts;
      if (part !== undefined && 'offset' in part) return part.offset;
    }
  }

  /** Returns the confirmed values. */
  *write(topic: Topic, forMs: number): Task<string[]> {
    const confirmed: string[] = [];
    for (const until = this.run.now + forMs; this.run.now < until; yield* this.run.cluster.sleep(100, 1_500))
      confirmed.push(...(yield* this.broker.publish(topic, 3)));
    return confirmed;
  }
}

/** Calls `found` if a node has given up an entry, for lack of room, that a topic still lists. */
function* watchForGivenUp({ cluster }: Run, names: () => readonly string[], found: (name: string) => void): Task {
  for (; ; yield* cluster.sleep(20))
    for (const { metadata } of cluster.nodes)
      for (const name of names())
        if (metadata?.topic(name)?.shortened?.some(({ undo }) => !undoEntry(metadata.documents, undo))) found(name);
}

function* checkWhole(operator: Operator, topic: Topic, values: readonly string[]): Task {
  const contents = yield* operator.broker.contentsOf(topic);
  const lost = values.filter((value) => !contents.has(value));
  operator.run.check(lost.length === 0, `${topic.name} has lost ${lost.length} records, such as ${lost[0]}`);
}

function* makeMistakes(operator: Operator): Task {
  const { run, broker } = operator;
  const { cluster, random } = run;
  const written = new Map<Topic, string[]>();
  const final = new Set<string>();
  cluster.spawn(
    watchForGivenUp(
      run,
      () => [...written.keys()].map(({ name }) => name),
      (name) => final.add(name),
    ),
  );
  while (!run.stopping) {
    const topic = yield* broker.ensureTopic(`topic-${written.size}`, { segmentMs: cluster.pick([1_000, LONG_MS]) });
    const values = yield* operator.write(topic, 1_000);
    written.set(topic, values);
    const isDefault = random.chance(0.3);
    if (!isDefault && random.chance(0.3)) yield* operator.alter(topic, 60_000);
    yield* isDefault ? operator.alterDefault(String(SHORT_MS)) : operator.alter(topic, SHORT_MS);
    values.push(...(yield* operator.write(topic, random.below(8_000))));
    if ((yield* operator.beginOf(topic)) > 0) run.mark('retention: hidden');
    if (!isDefault && random.chance(0.3)) yield* operator.alter(topic, RAISED_MS);
    yield* operator.undoAll();
    // The default stays short if its entry was given up.
    if (isDefault && final.has(topic.name)) yield* operator.alterDefault(null);
  }
  yield* cluster.sleep(15_000);
  yield* operator.undoAll();
  yield* cluster.sleep(3_000);
  for (const [topic, values] of written) {
    if (final.has(topic.name)) continue;
    yield* checkWhole(operator, topic, values);
    const starts = cluster.nodes.flatMap(({ metadata }) => metadata?.topic(topic.id)?.hiddenBefore ?? []);
    run.check(starts.length === 0, `${topic.name} still hides the records before ${starts}`);
    run.mark('retention: undone');
  }
}

function* followMistakes(source: Operator, own: Operator, topic: Topic, values: string[]): Task {
  const { run } = own;
  const { cluster, random } = run;
  let isFinal = false;
  cluster.spawn(
    watchForGivenUp(
      run,
      () => [topic.name],
      () => {
        isFinal = true;
      },
    ),
  );
  while (!run.stopping) {
    yield* source.alter(topic, SHORT_MS);
    values.push(...(yield* source.write(topic, random.below(12_000))));
    yield* source.undoAll();
    values.push(...(yield* source.write(topic, random.below(4_000))));
  }
  const copy = yield* own.broker.ensureTopic(topic.name);
  const isKeeping = () =>
    cluster.nodes.flatMap(({ name, metadata }) => (metadata?.topic(copy.id)?.shortened ? name : []));
  yield* run.expectAll('nodes whose copy has not followed the undo', isKeeping);
  yield* run.retry(function* () {
    const { problems, lagRecords } = yield* mirrorCommand(run, 'status', {});
    return (problems.length === 0 && lagRecords === 0) || null;
  });
  if (isFinal) return;
  yield* mirrorCommand(run, 'promote', { idleMs: 0 });
  yield* checkWhole(own, copy, values);
  run.mark('retention: undone on the standby');
}

function* makeMistakesWithQueues(run: Run): Task {
  const operator = new Operator(run, undefined, 'queue-operator');
  const [names, final] = [[] as string[], new Set<string>()];
  run.cluster.spawn(
    watchForGivenUp(
      run,
      () => names,
      (name) => final.add(name),
    ),
  );
  yield* hideQueued(
    run,
    names,
    () => operator.undoAll(true),
    (name) => final.has(name),
  );
}

export const retention: ClusterWorkload = {
  name: 'retention',
  actors: /^(catalog|metadata-cache|mirrors|queue-coordinator|partition\/\d{3,}|partition\/[6-9]\d)\b/,
  crashPoints: { unshelved: 0.03, 'spliced spliced': 0.005 },
  marks: ['retention: hidden', 'retention: undone', 'retention: undone on the standby', 'retention: queues refilled'],
  *start(run) {
    const [source, own] = [new Operator(run, startSource(run)), new Operator(run)];
    const topic = yield* source.broker.ensureTopic('mirrored');
    const values = yield* source.write(topic, 1_000);
    yield* mirrorCommand(run, 'create', { from: FROM });
    yield* run.retry(function* () {
      return (yield* mirrorCommand(run, 'status', {})).lagRecords === 0 || null;
    });
    return {
      operator: makeMistakes(own),
      'operator of queues': makeMistakesWithQueues(run),
      'operator of the source': followMistakes(source, own, topic, values),
    };
  },
};
