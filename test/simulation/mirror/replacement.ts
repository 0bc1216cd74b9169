/**
 * The replacement workload. Among the faults, the cluster rehearses and rewinds its mirror of one node, and reverses the
 * mirror that a second node has promoted. Either node may be lost in the middle. A forced promotion must then find every
 * unfinished message, no group offset beyond an unread record, and nothing that only a rehearsal has done.
 */
import { kafkaSessionFactory } from '../../../actors/listener/kafka.ts';
import { id, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { MirrorResults } from '../../../src/model/mirror/reports.ts';
import type { MirrorAction, MirrorOptions } from '../../../src/model/mirror/spec.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { SimulatedClient } from '../../../src/testing/simulation/client.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import type { Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { Broker } from '../queues/broker.ts';
import { KAFKA_PORT } from '../transactions/client.ts';
import { FROM, startSource } from './source.ts';

const OTHER = 'promoted';
const partition = id<PartitionIndex>(0);

export const replacement: ClusterWorkload = {
  name: 'replacement',
  listeners: [{ name: 'kafka', port: KAFKA_PORT, setup: () => kafkaSessionFactory }],
  actors: /^(mirrors|mirror-fetcher\/|queue-coordinator\/|coordinator\/)/,
  crashPoints: { 'amqp.sources': 0.1 },
  marks: ['replacement: rehearsal', 'replacement: reversal'],
  *start(run) {
    const [primary, other] = [startSource(run), startSource(run, undefined, OTHER)];
    const [source, standby] = [new Site(run, 'drill', primary), new Site(run, 'drill')];
    const [old, promoted] = [new Site(run, 'orders'), new Site(run, 'orders', other)];
    const [copied, shared] = [yield* source.fill(), yield* old.fill()];
    yield* standby.follow(FROM, copied);
    yield* promoted.follow(
      run.cluster.nodes.map(({ name }) => `${name}:${KAFKA_PORT}`),
      shared,
    );
    yield* promoted.command('promote', { force: true });
    return {
      rehearsals: rehearse(source, standby, copied),
      reversal: reverse(old, promoted, shared),
    };
  },
};

/** A topic's values in order. Its queue has finished the first `finished` ones, and its group has read them. */
interface Filled {
  readonly values: readonly string[];
  readonly finished: number;
}

/** One side of a mirror. The mirror, its topic, an indexed queue and a group all have the same name. */
class Site {
  readonly run: Run;
  readonly name: string;
  readonly node: SimulatedNode | undefined;
  readonly broker: Broker;
  #sent = 0;

  /** @param node one outside the cluster. */
  constructor(run: Run, name: string, node?: SimulatedNode) {
    this.run = run;
    this.name = name;
    this.node = node;
    this.broker = new Broker(run, node);
  }

  client(): SimulatedClient {
    return this.run.cluster.client(`${this.name}-${this.node?.name}`, this.node);
  }

  topic(): Task<Topic> {
    return this.broker.ensureTopic(this.name);
  }

  /** Null if the command has failed, or its outcome is unknown. */
  *attempt<A extends MirrorAction>(
    action: A,
    options: MirrorOptions[A],
    isWanted = () => true,
  ): Task<MirrorResults[A] | null> {
    const client = this.client();
    const first = { call: 'mirror', action, name: this.name, options: JSON.stringify(options) } as const;
    let [reply] = yield* this.run.cluster.pipeline(client, [first]);
    while (reply?.job !== undefined && isWanted())
      [reply] = yield* this.run.cluster.pipeline(client, [{ ...first, action: 'wait', job: reply.job } as never]);
    client.leave(false);
    return JSON.parse(reply?.result ?? 'null');
  }

  command<A extends MirrorAction>(action: A, options: MirrorOptions[A]): Task<MirrorResults[A]> {
    return this.run.retry(() => this.attempt(action, options));
  }

  *hasMirror(): Task<boolean> {
    return (yield* this.command('list', {})).some(({ name }) => name === this.name);
  }

  /** Returns the confirmed values, of which there is at least one. Each is a batch. */
  *write(prefix: string): Task<string[]> {
    const { id: topic } = yield* this.topic();
    const values: string[] = [];
    for (const count = 3 + this.run.random.below(20); values.length < count; yield* this.run.cluster.sleep(0, 20)) {
      const message = { topic, key: null, value: Buffer.from(`${prefix}${this.#sent++}`), headers: [] };
      values.push(...(yield* this.broker.send([message])));
    }
    return values;
  }

  *fill(): Task<Filled> {
    const queue = { name: this.name };
    yield* this.broker.call({ call: 'declareQueue', queue });
    yield* this.broker.call({ call: 'bind', queue, topic: (yield* this.topic()).id });
    const values = yield* this.write('shared');
    yield* this.run.cluster.sleep(500);
    const finished = yield* this.finish(2);
    yield* this.commit(finished);
    return { values, finished };
  }

  *finish(messagesMax: number): Task<number> {
    const queue = { name: this.name };
    const { messages } = yield* this.broker.call({ call: 'acquire', queue, messagesMax, bytesMax: MIB, waitMs: 500 });
    const settlements = messages.map(
      ({ position, leaseId }) => ({ first: position, last: position, leaseId, action: 'ack' }) as const,
    );
    if (messages.length > 0) yield* this.broker.attempt({ call: 'settle', queue, settlements });
    return messages.length;
  }

  *commit(offset: number): Task {
    const offsets = [{ topic: (yield* this.topic()).id, partition, offset: id<Offset>(offset), metadata: '' }];
    yield* this.run.cluster.call(this.client(), { call: 'commit', group: this.name, member: '', epoch: -1, offsets });
  }

  *committed(): Task<number | undefined> {
    const places = [{ topic: (yield* this.topic()).id, partition }];
    return (yield* this.run.cluster.call(this.client(), { call: 'committed', group: this.name, places })).parts[0]
      ?.offset;
  }

  /** Returns once the copy has all that the source has now. */
  *follow(from: readonly string[], { finished }: Filled): Task {
    while (!(yield* this.hasMirror())) yield* this.attempt('create', { from, topics: [this.name] });
    yield* this.catchUp();
    while ((yield* this.committed()) !== finished) yield* this.run.cluster.sleep(500);
  }

  *catchUp(): Task {
    for (const since = this.run.now + 1_000; ; yield* this.run.cluster.sleep(500)) {
      const { stateAt, lagRecords, topicCount } = yield* this.command('status', {});
      if ((stateAt ?? 0) > since && lagRecords === 0 && topicCount > 0) return;
    }
  }

  /** Runs a command that replaces the topic. In half of the runs, the other side is lost while it does. */
  *replace(other: SimulatedNode, start: (isWanted: () => boolean) => Task<boolean>): Task<boolean> {
    const { run } = this;
    const isLost = run.random.chance(0.5);
    let lostAt = Number.POSITIVE_INFINITY;
    for (let isBegun = false; !isBegun; yield* run.cluster.sleep(0, 200)) {
      const giveUpAt = isLost ? run.now + run.random.below(1_500) : Number.POSITIVE_INFINITY;
      isBegun = yield* start(() => run.now < giveUpAt);
    }
    if (isLost) lostAt = run.now + run.random.below(run.random.chance(0.5) ? 100 : 3_000);
    for (; run.now < lostAt; yield* run.cluster.sleep(50, 200)) {
      const { topics, setAside } = yield* this.command('status', {});
      if (topics[0]?.state === 'copying' && setAside.length > 0) break;
    }
    other.crash('power');
    yield* this.command('promote', { force: true });
    return isLost;
  }

  /** The topic starts with the expected values, and neither its queue nor its group has skipped one. */
  *check(expected: readonly string[], { finished }: Filled): Task<string[]> {
    const { run, broker, name } = this;
    while (!run.stopping) yield* run.cluster.sleep(500);
    const values = [...(yield* broker.contentsOf(yield* this.topic())).keys()];
    const lacking = expected.filter((value) => !values.includes(value));
    run.check(lacking.length === 0, `${name} lacks ${lacking}; it has ${values}`);
    yield* run.cluster.sleep(2_000);
    const waiting = [...(yield* broker.contentsOf({ name })).keys()];
    const unfinished = values.slice(finished);
    run.check(waiting.join() === unfinished.join(), `the queue ${name} has ${waiting} instead of ${unfinished}`);
    const offset = yield* this.committed();
    run.check(offset === finished, `the group ${name} is at ${offset} instead of ${finished}`);
    return values;
  }

  /** Checks that either the topic has its own tail, or that tail is set aside and the topic has the other side's. */
  *checkReplaced(shared: Filled, tail: readonly string[], theirs: readonly string[], mayAbandon: boolean): Task {
    const { run, broker, name } = this;
    const values = yield* this.check(shared.values, shared);
    const isAbandoned = values.includes(tail[0] as string);
    const [report] = (yield* this.command('status', {})).setAside;
    const aside = report ? [...(yield* broker.contentsOf(yield* broker.ensureTopic(report.into))).keys()] : [];
    const hasAll = (found: readonly string[], wanted: readonly string[]) => wanted.every((one) => found.includes(one));
    const isWhole = isAbandoned
      ? mayAbandon && hasAll(values, tail) && report === undefined && !values.includes(theirs[0] as string)
      : hasAll(values, theirs) && hasAll(aside, tail);
    run.check(isWhole, `${name} has ${values}, and ${aside} are set aside; its tail was ${tail}, the other ${theirs}`);
    run.mark(isAbandoned ? 'replacement: abandoned' : 'replacement: complete');
  }
}

function* rehearse(source: Site, standby: Site, copied: Filled): Task {
  const { run } = standby;
  const primary = source.node as SimulatedNode;
  const isLostInRehearsal = run.random.chance(0.5);
  const values = [...copied.values];
  for (let left = 1 + run.random.below(2); left > 0; left--) {
    yield* standby.command('promote', { trial: true });
    if (left === 1 && isLostInRehearsal) primary.crash('power');
    yield* standby.write('rehearsed');
    yield* standby.finish(10);
    yield* standby.commit(values.length + 1);
    if (primary.up) values.push(...(yield* source.write('meanwhile')));
    yield* standby.command('resume', {});
    if (primary.up) yield* standby.catchUp();
    run.mark('replacement: rehearsal');
  }
  if (!isLostInRehearsal) return yield* rewind(source, standby, { ...copied, values });
  yield* standby.command('promote', { force: true });
  const found = yield* standby.check(values, copied);
  run.check(found.length === values.length, `${standby.name} has ${found} instead of ${values}`);
}

/** The source goes back to a backup, and takes other records at the same offsets. */
function* rewind(source: Site, standby: Site, shared: Filled): Task {
  const { run } = standby;
  const primary = source.node as SimulatedNode;
  primary.crash('process');
  const restore = primary.backUp();
  run.cluster.start(primary);
  const tail = yield* source.write('undone');
  yield* standby.catchUp();
  primary.crash('process');
  restore();
  run.cluster.start(primary);
  const theirs = yield* source.write('restored');
  const isLost = yield* standby.replace(primary, function* (isWanted) {
    yield* standby.attempt('resume', { rewind: true }, isWanted);
    const { topics, setAside } = yield* standby.command('status', {});
    return topics[0]?.state === 'reversing' || setAside.length > 0;
  });
  yield* standby.checkReplaced(shared, tail, theirs, isLost);
}

function* reverse(old: Site, promoted: Site, shared: Filled): Task {
  const { run } = old;
  const [tail, theirs] = [yield* old.write('never copied'), yield* promoted.write('new')];
  yield* run.cluster.sleep(0, 15_000);
  const isLost = yield* old.replace(promoted.node as SimulatedNode, function* (isWanted) {
    yield* old.attempt('reverse', { from: [`${OTHER}:${KAFKA_PORT}`] }, isWanted);
    return yield* old.hasMirror();
  });
  yield* old.checkReplaced(shared, tail, theirs, isLost);
  run.mark('replacement: reversal');
}
