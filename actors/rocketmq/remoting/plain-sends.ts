/**
 * Serves plain sends without a task each. Consecutive ones from one user to one topic form a run, which is checked once
 * and answered in one buffer. A send that needs a login or a lookup, or that must be refused, is left to produce.ts.
 */
import { id } from '../../../src/model/ids.ts';
import type { NewMessage, PublishOutcome } from '../../../src/model/message.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { errorOf, type RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import { type Envelope, FLAG } from '../../../src/protocols/rocketmq/frame.ts';
import { groupOfRetryTopic, storedSpelling, TEMPLATE_TOPIC } from '../../../src/protocols/rocketmq/names.ts';
import { type PlainSend, readPlainSend, SendResults } from '../../../src/protocols/rocketmq/plain-send.ts';
import { bornHostHeader } from '../../../src/protocols/rocketmq/records.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import { Caller, rightsOf } from '../caller.ts';
import { PERM, topicConfig } from '../configs.ts';
import type { Publish, Session } from '../session.ts';
import type { Peer } from './peer.ts';

type Refuse = (request: Envelope, error: RocketmqError) => void;

interface Run extends Publish {
  readonly topic: Topic;
  readonly first: PlainSend;
  readonly sends: PlainSend[];
  readonly messages: NewMessage[];
  bytes: number;
}

export class PlainSends {
  readonly #session: Session;
  readonly #refuse: Refuse;
  readonly #bornHost: RecordHeader;
  readonly #peer: Peer;
  #results: SendResults;
  /** The latest run, until it has been answered. */
  #run: Run | null = null;

  constructor(peer: Peer, refuse: Refuse) {
    const { session, remote, storeHostHex } = peer;
    this.#peer = peer;
    this.#session = session;
    this.#refuse = refuse;
    const { key, value } = bornHostHeader(remote);
    // A copy, because the original would pin a slab of Node's buffer pool for the life of the connection.
    this.#bornHost = { key, value: value && new Uint8Array(value) };
    this.#results = new SendResults(storeHostHex);
  }

  /** Returns false, without any effect, if the frame needs the general path. */
  serve(bytes: Uint8Array, start: number, end: number): boolean {
    const session = this.#session;
    const send = readPlainSend(bytes, start, end, this.#bornHost);
    if (send === null || send.value.length > session.options.bodyBytesMax) return false;
    const run = this.#continued(send) ?? this.#newRun(send);
    if (run === null || send.queueId >= run.topic.partitions.length) return false;
    const { queueId, key, value, headers } = send;
    if (!session.admit(end - start)) return false;
    if (run.sends.push(send) === 1) session.enqueue(run);
    run.messages.push({ topic: run.topic.id, partition: id(queueId), key, value, headers });
    run.bytes += end - start;
    this.#run = run;
    return true;
  }

  /** A run ends with the turn, so its rights and topic are current, and with any other publish, so the order holds. */
  #continued({ topic, accessKey }: PlainSend): Run | null {
    const run = this.#run;
    return run === this.#session.lastEnqueued && run?.first.topic === topic && run.first.accessKey === accessKey
      ? run
      : null;
  }

  #newRun(first: PlainSend): Run | null {
    const principal = this.#session.principalOf(first.accessKey);
    if (principal === undefined) return null;
    const caller = new Caller(this.#session, principal);
    // Only the names of existing topics are known, so this one needs no validation.
    const topic = caller.knownTopic(storedSpelling(first.topic));
    if (topic === undefined || topic.name === TEMPLATE_TOPIC || groupOfRetryTopic(topic.name) !== null) return null;
    const { perm } = topicConfig(caller, topic);
    if ((perm & PERM.write) === 0 || !caller.may('write', 'topic', topic.name)) return null;
    const run: Run = {
      topic,
      first,
      user: principal.user,
      sends: [],
      messages: [],
      bytes: 0,
      published: (outcomes) => this.#answer(run, outcomes),
      denials: () => caller.denials(run.messages, rightsOf('write', 'topic', topic.name)),
    };
    return run;
  }

  #answer(run: Run, outcomes: readonly PublishOutcome[]): void {
    const { sends, topic } = run;
    const { storeHostHex } = this.#peer;
    if (this.#results.storeHostHex !== storeHostHex) this.#results = new SendResults(storeHostHex);
    const out = Buffer.allocUnsafe(sends.length * SendResults.BYTES_MAX);
    let end = 0;
    for (let index = 0; index < sends.length; index++) {
      const { opaque, oneWay, queueId } = sends[index] as PlainSend;
      const outcome = outcomes[index] as Exclude<PublishOutcome, { handle: string }>;
      if ('fault' in outcome)
        this.#refuse({ opaque, flag: oneWay ? FLAG.oneWay : 0, binary: false }, errorOf(outcome.fault));
      else if (!oneWay)
        end = this.#results.write(out, end, opaque, topic.partitions[queueId] ?? 0, queueId, outcome.offset);
    }
    if (end > 0) this.#session.send(out.subarray(0, end));
    this.#session.connection.services.activity?.published(run.user, 'rocketmq', run.messages, outcomes);
    this.#session.finish(run.bytes, sends.length);
    if (this.#run === run) this.#run = null;
  }
}
