/**
 * Keeps keyed topics in their source's latest state although a rule changes the keys. Several source keys can have the
 * same target key, if only because their partitions are read at different speeds. The target keeps one of their records,
 * so a compacted state topic has a copy of each: its claim. Claims are committed with the records, and each node follows them.
 *
 * The state topic's second partition is a lock, so that the claims and the records have the same order.
 */

import { setTimeout } from 'node:timers/promises';
import { brokerNow } from '../../../../runtime/platform/broker-now.ts';
import { oneAtATime } from '../../../../runtime/platform/promises.ts';
import type { OutgoingMessage } from '../../../client/message.ts';
import type { ReceivedMessage } from '../../../client/received-message.ts';
import type { Offset, PartitionId, PartitionIndex } from '../../../model/ids.ts';
import { BATCH_BYTES_MAX, MIB } from '../../../model/limits.ts';
import { mayExpire, type Topic, type TopicSettings } from '../../../model/topics/topic.ts';
import { textHeader } from '../../../records/properties.ts';
import type { Broker } from '../../broker.ts';
import type { OffsetStore } from '../offset-store.ts';
import { type Draft, draftOf } from '../publisher.ts';
import { committedMessages, type TimedContent, toBuffer } from '../records.ts';
import { OPEN_TRANSACTION_WAIT_MS, STATE_SETTINGS } from '../transactional-offset-store.ts';
import { ClaimChanges, idOf, placeOf, type Step, topicOf } from './changes.ts';
import { ForeignRecords, type Review, type TargetLog } from './foreign.ts';
import { ClaimTable, OWNER_CHARS } from './table.ts';

const [CLAIMS, LOCK] = [0 as PartitionIndex, 1];
const CLAIM_ID = new RegExp(`^(.{${OWNER_CHARS}}) (\\d+) (.+)$`, 's');
/** A longer read continues in the next call, so that other partitions get their turn. */
const CALL_MS_MAX = 500;
/** Each read of a target partition holds up to a MiB. */
const READS_MAX = 16;

export interface Targets {
  /** A topic, or a prefix followed by `*`. */
  readonly name: string;
  /** Default: whether a topic is compacted. */
  readonly keyed: boolean | undefined;
  /** The memory for their keys, in whole MiB. */
  readonly bytesMax: number;
  /** Called before each write once that memory has run out. It may throw to prevent the write. */
  onFull(): void;
}

/** All that a message's key has in keyed topics from this message on. */
export interface Version<Output = OutgoingMessage> {
  readonly source: ReceivedMessage;
  /** Identifies the key in 16 characters of base64url. */
  readonly owner: string;
  readonly outputs: Output[];
  /** It is redriven, and a later message of another key has had one of its target keys. */
  isOutranked: boolean;
  /** The time and headers of the tombstones for the key's earlier records. */
  readonly tombstone: Pick<OutgoingMessage, 'timestamp' | 'headers'>;
  /** Called if no target changes. The key may still have changed claims that the records of others cover. */
  onEmpty(hasClaims: boolean): void;
}

/** What the offset store must commit next. */
export interface Plan extends Pick<Review, 'confirm'> {
  readonly versions: readonly {
    /** Its records and claims. */
    readonly drafts: readonly Draft[];
    readonly changesTargets: boolean;
    /** Its owner and places. It depends on the earlier versions that share one. */
    readonly subjects: readonly string[];
  }[];
}

/** A node's copy of the claims. */
interface View {
  readonly log: PartitionId;
  readonly table: ClaimTable;
  readonly foreign: ForeignRecords;
  /** The offsets that have been read. */
  readonly from: Offset;
  next: Offset;
  begin: Offset;
  readAt: number;
  isFull: boolean;
}

/** Claims last as long as their records. */
function retentionOf(topics: readonly Topic[]): Pick<TopicSettings, 'cleanup' | 'retentionMs' | 'retentionBytes'> {
  const expires = topics.every(({ settings }) => mayExpire(settings) && settings.retentionMs >= 0);
  const retentionMs = expires ? topics.reduce((max, { settings }) => Math.max(max, settings.retentionMs), -1) : -1;
  return { cleanup: retentionMs < 0 ? 'compact' : 'compact,delete', retentionMs, retentionBytes: -1 };
}

async function readEach<Item, Result>(
  items: readonly Item[],
  read: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (let from = 0; from < items.length; from += READS_MAX)
    results.push(...(await Promise.all(items.slice(from, from + READS_MAX).map(read))));
  return results;
}

/** Reviews each target partition that has derived steps. */
async function review(
  foreign: ForeignRecords,
  steps: readonly Step[],
  keyed: ReadonlyMap<string, Topic>,
): Promise<Review[] | undefined> {
  const logs = new Map<PartitionId, TargetLog>();
  for (const step of steps) {
    const [topic, partition] = [topicOf(step.place), step.partition];
    const id = keyed.get(topic)?.partitions[partition];
    if (step.isShown && id !== undefined && !logs.get(id)?.steps.push(step))
      logs.set(id, { id, topic, partition, steps: [step] });
  }
  const endAt = performance.now() + CALL_MS_MAX;
  const affected = [...logs.values()].filter((log) => log.steps.some(({ isDerived }) => isDerived));
  const reviews = await readEach(affected, (log) => foreign.review(log, endAt));
  return reviews.every((one) => one !== undefined) ? reviews : undefined;
}

export class ClaimLog {
  readonly #broker: Broker;
  readonly #group: string;
  readonly #name: string;
  readonly #targets: Targets;
  #view: View | undefined;
  readonly #inTurn = oneAtATime();

  constructor(broker: Broker, group: string, targets: Targets) {
    this.#broker = broker;
    this.#group = group;
    this.#name = `${group}.state`;
    this.#targets = targets;
  }

  /** Returns undefined if the claims or the targets have not all been read yet. The outputs must have their partitions. */
  async plan(versions: readonly Version<Draft>[], lock: NonNullable<OffsetStore['lock']>): Promise<Plan | undefined> {
    const state = await this.#open([...(await this.#keyedTopics()).values()]);
    const known = await this.#catchUp(state, CALL_MS_MAX);
    if (known === undefined) return undefined;
    if (known.isFull) this.#targets.onFull();
    await lock(state, state.partitions[LOCK] as PartitionId);
    const keyed = await this.#keyedTopics();
    const { log, table, foreign, begin, isFull } = (await this.#catchUp(state, Number.POSITIVE_INFINITY)) as View;
    if (isFull) this.#targets.onFull();
    const changes = new ClaimChanges(table, begin, !isFull);
    const isClaimed = ({ topic, key }: Draft): boolean => key !== null && keyed.has(topic);
    const steps = versions.map((one) => changes.replace(one.owner, one.outputs.filter(isClaimed), one.isOutranked));
    const reviews = await review(foreign, steps.flat(), keyed);
    if (reviews === undefined || (foreign.isFull && !isFull)) return undefined;
    const withheld = new Set(reviews.flatMap((one) => one.withheld));
    const copies = await this.#readCopies(log, steps.flat());
    const planned = versions.map(({ owner, outputs, tombstone }, index) => {
      const subjects = [owner, ...outputs.filter(isClaimed).map(({ topic, key }) => placeOf(topic, key as Uint8Array))];
      const drafts = outputs.filter((draft) => !isClaimed(draft));
      for (const step of steps[index] as Step[]) {
        const { place, partition, content, isShown } = step;
        subjects.push(place);
        const topic = topicOf(place);
        const key = Buffer.from(place.slice(topic.length + 1), 'latin1');
        const record =
          typeof content === 'number'
            ? (copies.get(content) as TimedContent)
            : (content ?? draftOf({ ...tombstone, topic, key, value: null }, brokerNow(), toBuffer));
        drafts.push(this.#copyOf(step, record));
        // A tombstone for a deleted topic would create it.
        if (isShown && !withheld.has(step) && partition < (keyed.get(topic)?.partitions.length ?? 0))
          drafts.push({ ...foreign.sign(record), topic, key, partition });
      }
      return { drafts, subjects, changesTargets: drafts.some(({ topic }) => topic !== this.#name) };
    });
    return {
      versions: planned,
      async confirm() {
        await readEach(reviews, (one) => one.confirm());
      },
    };
  }

  async #keyedTopics(): Promise<Map<string, Topic>> {
    const { name, keyed } = this.#targets;
    const topics: readonly Topic[] = name.endsWith('*')
      ? (await this.#broker.topics()).filter((topic) => topic.name.startsWith(name.slice(0, -1)))
      : [await this.#broker.topic(name)];
    return new Map(
      topics.filter((one) => keyed ?? one.settings.cleanup.includes('compact')).map((one) => [one.name, one]),
    );
  }

  async #open(targets: readonly Topic[]): Promise<Topic> {
    const retention = retentionOf(targets);
    const settings = { ...STATE_SETTINGS, ...retention, batchBytesMax: BATCH_BYTES_MAX };
    const state = await this.#broker.ensureTopic(this.#name, LOCK + 1, settings);
    if (state.settings.retentionMs !== retention.retentionMs) await this.#broker.alterTopic(state, retention);
    return state;
  }

  #catchUp(state: Topic, msMax: number): Promise<View | undefined> {
    return this.#inTurn(() => this.#read(state, performance.now() + msMax));
  }

  async #read(state: Topic, endAt: number): Promise<View | undefined> {
    const log = state.partitions[CLAIMS] as PartitionId;
    const [begin, end] = await Promise.all([this.#broker.offsetAt(log, 'begin'), this.#broker.confirmedEnd(log)]);
    let view = this.#view;
    if (view?.foreign.isFull) view.isFull = true;
    // An idle node may have missed tombstones, and a full table may hold expired claims.
    if (
      view?.log !== log ||
      brokerNow() - view.readAt > state.settings.tombstoneRetentionMs / 2 ||
      (view.isFull && view.from < begin)
    ) {
      const table = new ClaimTable(this.#targets.bytesMax);
      const readClaims = () => this.#catchUp(state, Number.POSITIVE_INFINITY);
      const foreign = new ForeignRecords(this.#broker, this.#group, table, readClaims);
      view = { log, table, foreign, from: begin, next: begin, begin, readAt: 0, isFull: false };
    }
    this.#view = Object.assign(view, { begin, next: Math.max(view.next, begin), readAt: brokerNow() });
    while (view.next < end) {
      if (performance.now() > endAt) return undefined;
      const read = await this.#broker.partition<'records'>(log, { type: 'read', offset: view.next, bytesMax: MIB });
      for (const { key, value, offset } of committedMessages(read, this.#name, CLAIMS, view.next)) {
        const [, owner, partition, place] = CLAIM_ID.exec(key?.toString('latin1') ?? '') ?? [];
        if (owner === undefined || place === undefined) continue;
        const claim = { owner, place, partition: Number(partition) as PartitionIndex };
        if (!view.table.set(claim, value === null ? undefined : (offset as Offset))) view.isFull = true;
        if (value === null) view.foreign.release(place);
      }
      if (read.next > view.next) view.next = read.next;
      else await setTimeout(OPEN_TRANSACTION_WAIT_MS);
    }
    return view.isFull && view.from < begin ? this.#read(state, endAt) : view;
  }

  /** Retention goes by a copy's own timestamp, so that of its record is its first header. */
  #copyOf(step: Step, { value, headers, timestamp }: TimedContent): Draft {
    const copied = value === null ? [] : [textHeader('time', String(timestamp)), ...headers];
    const key = Buffer.from(idOf(step), 'latin1');
    return { topic: this.#name, partition: CLAIMS, key, value, timestamp: brokerNow(), headers: copied };
  }

  async #readCopies(log: PartitionId, steps: readonly Step[]): Promise<Map<number, TimedContent>> {
    const wanted = new Set(steps.flatMap(({ content }) => (typeof content === 'number' ? content : [])));
    const copies = new Map<number, TimedContent>();
    for (const from of [...wanted].sort((one, other) => one - other)) {
      if (copies.has(from)) continue;
      const read = await this.#broker.partition<'records'>(log, { type: 'read', offset: from, bytesMax: 1 });
      for (const { offset, value, headers } of committedMessages(read, this.#name, CLAIMS, from)) {
        if (!wanted.has(offset as Offset)) continue;
        // Views would keep the whole batch in memory.
        const [time, ...own] = headers.map((one) => ({ key: one.key, value: one.value && Buffer.from(one.value) }));
        copies.set(offset, {
          key: null,
          value: value && Buffer.from(value),
          headers: own,
          timestamp: Number(`${time?.value}`),
        });
      }
      if (copies.has(from)) continue;
      this.#view = undefined;
      throw new Error(`${this.#name} has lost offset ${from}`);
    }
    return copies;
  }
}
