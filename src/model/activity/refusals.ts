/** Counts the recent refusals on one shard, by user, protocol, topic and cause. A request that succeeds never gets here. */
import { appOfTopic, findApp, isOutcomeTopic } from '../budgets/app.ts';
import type { Fault, FaultCode } from '../faults.ts';
import type { TopicId } from '../ids.ts';
import { KIB } from '../limits.ts';
import type { ShardMetadata } from '../metadata/shared-metadata.ts';
import { type EmitMetric, OTHER } from './metrics.ts';
import type { UseProtocol } from './use.ts';

/** The code is that of a fault, or the name of an AMQP reply code. It is never a client's text. */
export type Cause = Pick<Fault, 'message' | 'moved' | 'claimed'> & { readonly code: string };

export interface Refusal {
  /** Empty if the client has not logged in, unless it has tried to log in as an app. */
  readonly user: string;
  readonly protocol: UseProtocol;
  /** Empty if the request concerns no single topic. */
  readonly topic: string;
  /** The app that owns the topic, or the empty string. */
  readonly app: string;
  readonly code: string;
  /** That of a recent refusal. */
  readonly message: string;
  /** Requests, batches or messages since `firstAt`. */
  readonly count: number;
  /** Over the last 10 to 20 seconds. */
  readonly perSecond: number;
  /** Unix ms. */
  readonly firstAt: number;
  readonly lastAt: number;
}

export interface ShardRefusal extends Refusal {
  /** The client has not named the topic, so it may not know the name. */
  readonly isById: boolean;
}

interface Row extends Omit<ShardRefusal, 'perSecond'> {
  message: string;
  count: number;
  lastAt: number;
  lastTick: number;
  /** The counts of the current window and of the one before. */
  recent: number;
  older: number;
}

/** Clients get these in normal operation, and handle them without the application. */
const ROUTINE: ReadonlySet<string> = new Set<FaultCode>([
  'NOT_LEADER',
  'FENCED_LEADER_EPOCH',
  'UNKNOWN_LEADER_EPOCH',
  'OFFSET_NOT_AVAILABLE',
  'SHUTTING_DOWN',
  'REBALANCE_IN_PROGRESS',
  'MEMBER_ID_REQUIRED',
  'STALE_MEMBER_EPOCH',
  'ILLEGAL_GENERATION',
  // It follows each refused batch of an idempotent producer, and would hide the real cause.
  'OUT_OF_ORDER_SEQUENCE',
  'CONCURRENT_TRANSACTIONS',
  'UNSTABLE_OFFSET',
  'TOPIC_EXISTS',
  'UNKNOWN_GROUP',
  'UNKNOWN_QUEUE',
  'UNKNOWN_SCHEDULED',
]);

const REFUSAL_ROWS_MAX = 1_000;
const REFUSAL_ROWS_PER_USER_MAX = 50;
const TEXT_CHARS_MAX = 256;
/** These count ticks, so a step of the wall clock does not affect them. */
const WINDOW_TICKS = 10;
const KEPT_TICKS = 3_600;
const KEPT_TICKS_IF_FULL = 60;

/** Rows take up to 3 KiB, and so less than 2% of the heap. */
export const refusalRowsFor = (heapBytes: number): number =>
  Math.min(REFUSAL_ROWS_MAX, Math.ceil(heapBytes / (192 * KIB)));

/** A slice would keep all of a client's long text alive. */
const shortCopy = (text: string): string => text.slice(0, TEXT_CHARS_MAX).split('').join('');

export class ShardRefusals {
  readonly #rowsMax: number;
  readonly #metadata: Pick<ShardMetadata, 'documents' | 'topic'>;
  /** By user, and by the rest of what identifies a row. */
  readonly #users = new Map<string, Map<string, Row>>();
  /** By app and code. They outlast the rows, so that a counter does not start again after a pause. */
  readonly #totals = new Map<string, Map<string, number>>();
  #size = 0;
  #ticks = 0;
  #now = 0;

  constructor(rowsMax: number, metadata: Pick<ShardMetadata, 'documents' | 'topic'>) {
    this.#rowsMax = rowsMax;
    this.#metadata = metadata;
  }

  /** @param known empty before a login. A failed login then counts for the app whose name it claims, if there is one. */
  count(
    known: string,
    protocol: UseProtocol,
    given: string | TopicId,
    { code, message, moved, claimed = '' }: Cause,
  ): void {
    if (moved || ROUTINE.has(code)) return;
    const isById = typeof given === 'number';
    const topic = isById ? (this.#metadata.topic(given)?.name ?? '') : given.slice(0, TEXT_CHARS_MAX);
    // Clients look for retry, dead-letter and results topics before those are created.
    if (code === 'UNKNOWN_TOPIC' && isOutcomeTopic(topic)) return;
    const { documents } = this.#metadata;
    const user = known || (findApp(documents, claimed)?.name ?? '');
    const app = appOfTopic(documents, topic)?.name ?? '';
    const row = this.#rowOf(user.length > TEXT_CHARS_MAX ? OTHER : user, { protocol, topic, app, code, isById });
    if (row.lastTick !== this.#ticks && row.topic !== OTHER) row.message = shortCopy(message);
    row.lastTick = this.#ticks;
    row.lastAt = this.#now;
    row.count++;
    row.recent++;
    const charged = findApp(documents, user)?.name ?? app;
    if (charged === '') return;
    const totals = this.#totals.get(charged) ?? new Map<string, number>();
    this.#totals.set(charged, totals.set(code, (totals.get(code) ?? 0) + 1));
  }

  /** Call about once a second, with the wall clock. */
  tick(now: number): void {
    this.#now = Math.floor(now);
    if (++this.#ticks % WINDOW_TICKS !== 0) return;
    const isFull = this.#size >= this.#rowsMax;
    for (const [user, rows] of this.#users) {
      const keptTicks = isFull || rows.size >= REFUSAL_ROWS_PER_USER_MAX ? KEPT_TICKS_IF_FULL : KEPT_TICKS;
      for (const [key, row] of rows) {
        row.older = row.recent;
        row.recent = 0;
        if (this.#ticks - row.lastTick >= keptTicks && rows.delete(key)) this.#size--;
      }
      if (rows.size === 0) this.#users.delete(user);
    }
    for (const app of this.#totals.keys()) if (!findApp(this.#metadata.documents, app)) this.#totals.delete(app);
  }

  /** Leaves out the lookups of topics that exist by now, because many clients look for a topic before they create it. */
  report(): ShardRefusal[] {
    const seconds = WINDOW_TICKS + (this.#ticks % WINDOW_TICKS);
    return [...this.#users.values()]
      .flatMap((rows) => [...rows.values()])
      .filter(({ code, topic }) => code !== 'UNKNOWN_TOPIC' || this.#metadata.topic(topic) === undefined)
      .map(({ lastTick: _, recent, older, ...row }) => ({ ...row, perSecond: (older + recent) / seconds }));
  }

  metrics(emit: EmitMetric): void {
    for (const [app, totals] of this.#totals)
      for (const [code, count] of totals) emit('app_refusals', [app, code], count);
  }

  /** A user with too many rows loses the topic, and a full table also the user. The protocol and the code always stay. */
  #rowOf(user: string, names: Pick<Row, 'protocol' | 'topic' | 'app' | 'code' | 'isById'>): Row {
    const { protocol, topic, code, isById } = names;
    const key = `${protocol} ${code} ${isById} ${topic}`;
    const rows = this.#users.get(user) ?? new Map<string, Row>();
    const known = rows.get(key);
    if (known !== undefined) return known;
    const isFull = this.#size >= this.#rowsMax;
    const isMerged = topic === OTHER && !isById;
    if (!isMerged && (isFull || rows.size >= REFUSAL_ROWS_PER_USER_MAX))
      return this.#rowOf(user, { protocol, topic: OTHER, app: '', code, isById: false });
    if (isFull && user !== OTHER) return this.#rowOf(OTHER, names);
    const row: Row = {
      ...names,
      user: shortCopy(user),
      topic: shortCopy(topic),
      message: '',
      count: 0,
      firstAt: this.#now,
      lastAt: this.#now,
      lastTick: -1,
      recent: 0,
      older: 0,
    };
    this.#users.set(row.user, rows.set(`${protocol} ${code} ${isById} ${row.topic}`, row));
    this.#size++;
    return row;
  }
}
