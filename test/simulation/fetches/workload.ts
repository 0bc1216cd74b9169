/**
 * The Kafka fetch workload. Fetches wait at leaders and followers, with and without sessions and minimum sizes, while
 * epochs rise. Checks that no response has records of a later epoch than its request, and that no record is missed.
 */
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { kafkaSessionFactory } from '../../../actors/listener/kafka.ts';
import { id } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { batchesIn, readBaseOffset, readNextOffset } from '../../../src/records/batch.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { fetchRequest } from '../../support/kafka/requests.ts';
import type { Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { Client, isRetriable, KAFKA_PORT } from '../transactions/client.ts';
import { batchOf } from '../workload.ts';
import { breachOfEpoch } from './epoch-rule.ts';

interface Style {
  readonly replica: 'leader' | 'follower';
  readonly hasSession: boolean;
  readonly minBytes: number;
}

const STYLES: readonly Style[] = (['leader', 'follower'] as const).flatMap((replica) =>
  [false, true].flatMap((hasSession) => [1, 64 * KIB].map((minBytes) => ({ replica, hasSession, minBytes }))),
);

export const fetches: ClusterWorkload = {
  name: 'fetches',
  settings: { 'kafka.enabled': true },
  listeners: [{ name: 'kafka', port: KAFKA_PORT, setup: () => kafkaSessionFactory }],
  actors: /^(metadata-cache|connection)\//,
  crashPoints: {},
  marks: ['fetches: batch from a leader', 'fetches: incremental request'],
  clusterMarks: ['fetches: batch from a follower', 'fetches: fenced by a leader', 'fetches: fenced by a follower'],
  *start(run) {
    return { consumers: runAndCheck(run, yield* run.createTopic('events', 2)) };
  },
};

function* runAndCheck(run: Run, topic: Topic): Task {
  const ends = topic.partitions.map(() => 0);
  const { standalone } = run.cluster;
  const styles = STYLES.filter(({ replica }) => replica === 'leader' || !standalone);
  const consumers = styles.map((style) => new Consumer(run, topic, style));
  for (const consumer of consumers) run.cluster.spawn(consumer.consume());
  yield* run.all([produce(run, topic, ends), ...(standalone ? [] : [raiseEpochs(run, topic)])]);
  yield* run.expectAll('consumers that lack acknowledged records', () =>
    consumers
      .filter(({ positions }) => positions.some(({ partition, fetchOffset }) => fetchOffset < (ends[partition] ?? 0)))
      .map(({ name }) => name),
  );
}

function* produce(run: Run, topic: Topic, ends: number[]): Task {
  const client = run.cluster.client('producer');
  for (; !run.stopping; yield* run.cluster.sleep(0, 300)) {
    const partition = run.random.below(ends.length);
    const { parts } = yield* run.cluster.call(client, {
      call: 'produce',
      acks: 'all',
      timeoutMs: 2_500,
      parts: [{ topic: topic.id, partition: id(partition), batch: batchOf(['event ~0'], run.now) }],
    });
    for (const part of parts) if ('baseOffset' in part) ends[partition] = part.baseOffset + 1;
  }
}

/** The faults rarely raise an epoch without changing the leader. */
function* raiseEpochs(run: Run, topic: Topic): Task {
  const { cluster } = run;
  for (; !run.stopping; yield* cluster.sleep(0, 2_000)) {
    const node = cluster.pick(cluster.nodes);
    const partition = cluster.pick(topic.partitions);
    const command = { kind: 'newEpoch', partition, epoch: cluster.state.epochOf(partition) ?? id(0) } as const;
    node.ask(catalogAddress(node.id), { type: 'cluster', request: 0, command }, () => undefined);
  }
}

/** Fetches all partitions from one node at a time, and reads the metadata again only after an error. */
class Consumer {
  readonly name: string;
  readonly positions: { partition: number; fetchOffset: number; currentLeaderEpoch: number }[];
  readonly #run: Run;
  readonly #topic: string;
  readonly #style: Style;
  readonly #client: Client;
  #session = { host: '', id: 0, epoch: 0, sent: new Map<number, string>() };

  constructor(run: Run, topic: Topic, style: Style) {
    this.name = `consumer ${JSON.stringify(style)}`;
    this.positions = topic.partitions.map((_, partition) => ({ partition, fetchOffset: 0, currentLeaderEpoch: -1 }));
    this.#run = run;
    this.#topic = topic.name;
    this.#style = style;
    this.#client = new Client(run, this.name);
  }

  *consume(): Task {
    const { cluster } = this.#run;
    for (; ; yield* cluster.sleep(0, 100)) {
      const node = cluster.pick(cluster.nodes);
      const partitions = (yield* this.#client.describe(this.#topic))?.topics[0]?.partitions ?? [];
      const wanted = this.positions.filter((position) => {
        const { leaderId, leaderEpoch = -1, isrNodes = [] } = partitions[position.partition] ?? {};
        position.currentLeaderEpoch = Math.max(position.currentLeaderEpoch, leaderEpoch);
        return isrNodes.includes(node.id) && (leaderId === node.id) === (this.#style.replica === 'leader');
      });
      for (let left = 3; left > 0 && wanted.length > 0 && (yield* this.#fetch(node.name, wanted)); left--)
        yield* cluster.sleep(0, 100);
    }
  }

  /** Returns false after an error. */
  *#fetch(host: string, wanted: Consumer['positions']): Task<boolean> {
    const { replica, hasSession, minBytes } = this.#style;
    if (this.#session.host !== host || this.#session.id === 0)
      this.#session = { host, id: 0, epoch: hasSession ? 0 : -1, sent: new Map() };
    const { id: sessionId, epoch: sessionEpoch, sent: before } = this.#session;
    const sent = new Map(wanted.map((position) => [position.partition, JSON.stringify(position)]));
    const changed = wanted.filter(({ partition }) => sent.get(partition) !== before.get(partition));
    const forget = [...before.keys()].filter((partition) => !sent.has(partition));
    const response = yield* this.#client.send(host, fetch, 12, {
      ...fetchRequest(this.#topic, changed, { sessionId, sessionEpoch, minBytes, maxWaitMs: 600, forget }),
      rackId: replica === 'follower' ? 'elsewhere' : '',
    });
    this.#session = { host, id: response?.sessionId ?? 0, epoch: sessionEpoch + 1, sent };
    if (response?.errorCode !== errors.NONE) return false;
    if (sessionId !== 0) this.#run.mark('fetches: incremental request');
    const parts = response.responses.flatMap(({ partitions }) => partitions);
    for (const { partitionIndex, errorCode, records } of parts) {
      const position = wanted.find(({ partition }) => partition === partitionIndex);
      if (position === undefined) this.#fail(`partition ${partitionIndex} was not requested`);
      else if (errorCode === errors.NONE) this.#take(position, records ?? new Uint8Array(0));
      else if (records?.length) this.#fail(`records came with error ${errorCode}`);
      else if (errorCode === errors.FENCED_LEADER_EPOCH) this.#run.mark(`fetches: fenced by a ${replica}`);
      else if (!isRetriable(errorCode)) this.#fail(`error ${errorCode}`);
    }
    return parts.every(({ errorCode }) => errorCode === errors.NONE);
  }

  #take(position: Consumer['positions'][number], records: Uint8Array): void {
    const breach = breachOfEpoch(position.currentLeaderEpoch, records);
    if (breach !== null) this.#fail(breach);
    for (const batch of batchesIn(records)) {
      const base = readBaseOffset(batch);
      if (base !== position.fetchOffset) this.#fail(`expected offset ${position.fetchOffset}, got ${base}`);
      position.fetchOffset = readNextOffset(batch);
      this.#run.mark(`fetches: batch from a ${this.#style.replica}`);
    }
  }

  #fail(what: string): void {
    this.#run.cluster.violate(`${this.name}: ${what}`);
  }
}
