/**
 * A share group (KIP-932) on one partition. Its members accept, release and abandon records, and close, lose and reopen
 * their share sessions. Checks that a wrong session epoch is refused, that an offset keeps its record, and that a record
 * is not delivered again once it is accepted. A fetch whose session has been replaced must get no later record.
 */

import { failed } from '../../../src/model/faults.ts';
import { CLOSE_SESSION, OPEN_SESSION } from '../../../src/model/groups/share-group.ts';
import { KIB } from '../../../src/model/limits.ts';
import { incrementalAlterConfigs } from '../../../src/protocols/kafka/calls/incremental-alter-configs.ts';
import { shareAcknowledge } from '../../../src/protocols/kafka/calls/share-acknowledge.ts';
import { shareFetch } from '../../../src/protocols/kafka/calls/share-fetch.ts';
import { shareGroupHeartbeat } from '../../../src/protocols/kafka/calls/share-group-heartbeat.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { batchesIn, readBaseOffset, readMaxTimestamp } from '../../../src/records/batch.ts';
import { isControl } from '../../../src/records/control.ts';
import { openRecords } from '../../../src/records/record.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { operations, resources } from '../../support/kafka/config-requests.ts';
import { type Run, Tally } from '../cluster/run.ts';
import { Client, type TopicPartition } from './client.ts';

const [ACCEPT, RELEASE] = [1, 2];
const LIMITS = { maxWaitMs: 1_000, minBytes: 1, maxBytes: 4 * KIB, maxRecords: 10, batchSize: 10 };
const SESSION_ERRORS = ['SHARE_SESSION_NOT_FOUND', 'INVALID_SHARE_SESSION_EPOCH'];

interface Member {
  readonly client: Client;
  readonly groupId: string;
  readonly memberId: string;
  readonly topicId: string;
}

interface Ack {
  readonly firstOffset: number;
  readonly lastOffset: number;
  readonly acknowledgeTypes: number[];
}

export class ShareGroup {
  /** The keys of the records that a member has acquired. */
  readonly received = new Tally();
  readonly #run: Run;
  readonly #isolation: string;
  readonly #place: TopicPartition;
  readonly #onRecord: (record: string) => void;
  readonly #records = new Map<number, string>();
  /** When the acceptance of each offset was confirmed. */
  readonly #acceptedAt = new Map<number, number>();

  /** The group is named like its isolation level. */
  constructor(
    run: Run,
    isolation: 'read_committed' | 'read_uncommitted',
    place: TopicPartition,
    onRecord: (record: string) => void,
  ) {
    this.#run = run;
    this.#isolation = isolation;
    this.#place = place;
    this.#onRecord = onRecord;
  }

  /** Configures the group and starts its members, which never stop. */
  *start(): Task {
    const configs = Object.entries({
      'share.isolation.level': this.#isolation,
      'share.auto.offset.reset': 'earliest',
      'share.record.lock.duration.ms': '2000',
      'share.delivery.count.limit': '1000',
    }).map(([name, value]) => ({ name, value, configOperation: operations.SET }));
    const client = new Client(this.#run, 'share admin');
    const { error } = yield* client.request(
      { group: this.#isolation },
      [incrementalAlterConfigs, 1],
      { resources: [{ resourceType: resources.GROUP, resourceName: this.#isolation, configs }], validateOnly: false },
      ({ responses }) => responses[0]?.errorCode,
    );
    client.close();
    this.#run.check(error === 'NONE', `configuring the share group ${this.#isolation} failed with ${error}`);
    for (const memberId of ['member-1', 'member-2']) this.#run.cluster.spawn(this.#work(memberId));
  }

  *#work(memberId: string): Task {
    const groupId = this.#isolation;
    const client = new Client(this.#run, `${groupId} ${memberId}`);
    for (; ; yield* this.#run.cluster.sleep(20, 300)) {
      const { response } = yield* client.request(
        { group: groupId },
        [shareGroupHeartbeat, 1],
        { groupId, memberId, memberEpoch: 0, rackId: null, subscribedTopicNames: [this.#place.topic] },
        ({ errorCode }) => errorCode,
      );
      const topicId = response.assignment?.topicPartitions[0]?.topicId;
      if (topicId === undefined) continue;
      yield* this.#session({ client, groupId, memberId, topicId });
      yield* this.#replaceSession({ client, groupId, memberId: `${memberId}-${this.#run.now}`, topicId });
    }
  }

  /** Opens a second session while the fetch of the first waits on another connection. */
  *#replaceSession({ client, topicId, ...member }: Member): Task {
    const run = this.#run;
    const host = run.cluster.pick(run.cluster.nodes).name;
    const topics = [{ topicId, partitions: [{ partitionIndex: this.#place.partition, acknowledgementBatches: [] }] }];
    const who = { ...member, isRenewAck: false, topics };
    const open = { ...who, ...LIMITS, shareSessionEpoch: OPEN_SESSION, shareAcquireMode: 0, forgottenTopicsData: [] };
    let replacedAt = Number.POSITIVE_INFINITY;
    function* wait(): Task {
      const old = new Client(run, member.memberId);
      const response = yield* old.send(host, shareFetch, 2, open);
      old.close();
      if (response?.errorCode === errors.SHARE_SESSION_NOT_FOUND)
        run.mark('transactions: share fetch outlived its session');
      for (const batch of batchesIn(response?.responses[0]?.partitions[0]?.records ?? new Uint8Array(0)))
        run.check(readMaxTimestamp(batch) <= replacedAt, `${member.memberId} got a record in a replaced share session`);
    }
    function* replace(): Task {
      yield* run.cluster.sleep(10, 50);
      // Success proves that the first session exists by now.
      const advanced = yield* client.send(host, shareAcknowledge, 2, { ...who, shareSessionEpoch: 1 });
      if (advanced?.errorCode !== errors.NONE) return;
      const opened = yield* client.send(host, shareFetch, 2, { ...open, maxRecords: 0 });
      if (opened?.errorCode === errors.NONE) replacedAt = run.now;
    }
    yield* run.all([wait(), replace()]);
  }

  /** Runs one share session until it is closed or lost. */
  *#session(member: Member): Task {
    const { random, cluster } = this.#run;
    let acks: Ack[] = [];
    for (let epoch = OPEN_SESSION; ; epoch++) {
      if (epoch > OPEN_SESSION && random.chance(0.1)) {
        // Far ahead, because a repeated request advances the session too.
        const error = yield* this.#acknowledge(member, epoch + 1_000, []);
        this.#run.check(error !== 'NONE', `a share session at epoch ${epoch} accepted a wrong one`);
        if (error === 'INVALID_SHARE_SESSION_EPOCH') this.#run.mark('transactions: wrong share session epoch');
      }
      if (epoch > OPEN_SESSION && random.chance(0.1)) {
        if ((yield* this.#acknowledge(member, CLOSE_SESSION, acks)) === 'NONE')
          this.#run.mark('transactions: share session closed');
        return;
      }
      const offsets = yield* this.#fetch(member, epoch, acks);
      if (offsets === null) return this.#run.mark('transactions: share session lost');
      acks = (random.chance(0.1) ? [] : offsets).map((offset) => ({
        firstOffset: offset,
        lastOffset: offset,
        acknowledgeTypes: [random.chance(0.8) ? ACCEPT : RELEASE],
      }));
      // The session belongs to the member, and so outlives the connection.
      if (random.chance(0.05)) member.client.close();
      yield* cluster.sleep(0, 400);
    }
  }

  /** Returns the acquired offsets, or null if the session is gone. */
  *#fetch({ client, topicId, ...who }: Member, shareSessionEpoch: number, acks: Ack[]): Task<number[] | null> {
    const askedAt = this.#run.now;
    const topics = [{ topicId, partitions: [{ partitionIndex: this.#place.partition, acknowledgementBatches: acks }] }];
    const limits = { ...LIMITS, minBytes: who.memberId === 'member-2' ? KIB : 1 };
    const { error, response } = yield* client.request(
      this.#place,
      [shareFetch, 2],
      { ...who, ...limits, shareSessionEpoch, shareAcquireMode: 0, isRenewAck: false, topics, forgottenTopicsData: [] },
      ({ errorCode, responses }) => errorCode || (responses[0]?.partitions[0]?.errorCode ?? errors.NONE),
    );
    this.#expectSessionError(error);
    if (error !== 'NONE') return null;
    const part = response.responses[0]?.partitions[0];
    if (part?.acknowledgeErrorCode === errors.NONE) this.#confirmed(acks);
    const offsets = (part?.acquiredRecords ?? []).flatMap(({ firstOffset, lastOffset }) =>
      Array.from({ length: lastOffset - firstOffset + 1 }, (_, index) => firstOffset + index),
    );
    const batchOffsets = [...batchesIn(part?.records ?? new Uint8Array(0))].map((batch) => readBaseOffset(batch));
    this.#run.check(
      ascends(offsets) && ascends(batchOffsets),
      `a share fetch has ${offsets} in batches ${batchOffsets}`,
    );
    const records = recordsIn(part?.records ?? new Uint8Array(0));
    for (const offset of offsets) {
      const record = records.get(offset);
      if (record === undefined) continue;
      const where = `offset ${offset} of the share group ${this.#isolation}`;
      this.#run.check((this.#records.get(offset) ?? record) === record, `${where} changed to ${record}`);
      this.#run.check((this.#acceptedAt.get(offset) ?? askedAt) >= askedAt, `${where} returned after it was accepted`);
      this.#records.set(offset, record);
      this.received.add(record);
      this.#onRecord(record);
    }
    return offsets;
  }

  /** Returns the name of the request's error, or NONE. */
  *#acknowledge({ client, topicId, ...who }: Member, shareSessionEpoch: number, acks: Ack[]): Task<string> {
    const topics = [{ topicId, partitions: [{ partitionIndex: this.#place.partition, acknowledgementBatches: acks }] }];
    const { error, response } = yield* client.request(
      this.#place,
      [shareAcknowledge, 2],
      { ...who, shareSessionEpoch, isRenewAck: false, topics },
      ({ errorCode }) => errorCode,
    );
    this.#expectSessionError(error);
    if (response.responses[0]?.partitions[0]?.errorCode === errors.NONE) this.#confirmed(acks);
    return error;
  }

  #expectSessionError(error: string): void {
    this.#run.check(error === 'NONE' || SESSION_ERRORS.includes(error), `a share consumer received ${error}`);
  }

  #confirmed(acks: readonly Ack[]): void {
    for (const { firstOffset, acknowledgeTypes } of acks) {
      if (acknowledgeTypes[0] !== ACCEPT) continue;
      this.#acceptedAt.set(firstOffset, this.#run.now);
      this.#run.mark('transactions: shared record accepted');
    }
  }
}

const ascends = (offsets: readonly number[]): boolean =>
  offsets.every((offset, at) => offset > (offsets[at - 1] ?? -1));

/** The keys by offset. */
export function recordsIn(bytes: Uint8Array): Map<number, string> {
  const records = new Map<number, string>();
  for (const batch of batchesIn(bytes)) {
    if (isControl(batch)) continue;
    const opened = openRecords(batch, () => failed('UNSUPPORTED_BATCH', 'unexpected compressed batch'), 0);
    if (!opened.ok) throw new Error(opened.fault.message);
    while (opened.value.next()) records.set(opened.value.offset, Buffer.from(opened.value.key ?? []).toString());
  }
  return records;
}
