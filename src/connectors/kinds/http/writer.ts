/**
 * Sends one partition in order. A request's idempotency key names its first and last record, so a repeated request must
 * have the same records. The writer therefore saves where a run of requests ends before it sends the first, and divides
 * the run in a way that depends on the records alone.
 */
import { isUtf8 } from 'node:buffer';
import {
  type ConnectorRecord,
  type PartitionWriter,
  Refusal,
  type SinkPartition,
  type WriteContext,
} from '../../kind.ts';
import { fingerprintOf } from '../../log-mark.ts';
import { bytesMember, placeMembers, valueMember } from '../files/envelope.ts';
import { type Endpoint, isOutage } from './endpoint.ts';

/** After a crash, the requests of about this long are repeated. */
const CHECKPOINT_MS = 500;
/** A call leaves the rest of its run to the next one after this time. */
const CALL_MS_MAX = 2_000;

export interface BodyOptions {
  readonly format: 'array' | 'lines' | 'single';
  readonly envelope: boolean;
  readonly batchMax: number;
  readonly batchBytesMax: number;
}

/** The offsets of a run. It applies only while `from` is the committed offset, which an operator may have moved. */
interface Run {
  readonly from: number;
  readonly until: number;
}

/**
 * The responses since the partition's last progress, by idempotency key: null, or the reason of a refusal. They outlive
 * a writer, because a rate limit might otherwise interrupt the same divided request or long message every time.
 */
export type Responses = Map<string, string | null>;

interface Item {
  readonly record: ConnectorRecord;
  readonly bytes: Buffer;
}

const [OPEN, COMMA, CLOSE, LINE_FEED] = [Buffer.from('['), Buffer.from(','), Buffer.from(']'), Buffer.from('\n')];

/** The record with its place, key and headers, as one line of JSON. @throws Refusal */
export function envelopeOf(record: ConnectorRecord): string {
  const { message, keyLayout, layout, isDeletion } = record;
  const key = keyLayout === undefined ? bytesMember('key', message.key) : `"key":${record.keyJson()}`;
  const headers = message.headers.map((one) => `{"key":${JSON.stringify(one.key)},${bytesMember('value', one.value)}}`);
  const value = isDeletion || layout !== undefined ? `"value":${record.json()}` : valueMember(record);
  return `{${placeMembers(record)},${key},"headers":[${headers}],${value}}`;
}

function contentTypeOf({ record, bytes }: Item): string {
  if (!isUtf8(bytes) || bytes[0] === 0 || bytes.length === 0) return 'application/octet-stream';
  try {
    return record.json().trim() === bytes.toString().trim() ? 'application/json' : 'text/plain; charset=utf-8';
  } catch (error) {
    if (error instanceof Refusal) return 'text/plain; charset=utf-8';
    throw error;
  }
}

export class HttpWriter implements PartitionWriter {
  readonly #endpoint: Endpoint;
  readonly #options: BodyOptions;
  readonly #prefix: string;
  readonly #responses: Responses;
  /** The records that are not sent yet, from `#from` on. */
  #items: Item[] = [];
  #from: number;
  #until: number | undefined;

  constructor(endpoint: Endpoint, options: BodyOptions, name: string, opened: SinkPartition, responses: Responses) {
    this.#responses = responses;
    this.#endpoint = endpoint;
    this.#options = options;
    // A service that drops repeated keys would otherwise ignore a replay.
    const replay = opened.resetAt === undefined ? '' : `_r${opened.resetAt.toString(36)}`;
    this.#prefix = `${name}_${opened.topicId}_${opened.partition}${replay}`;
    this.#from = opened.offset;
  }

  /** Continues the run that an earlier writer has saved. */
  async resume({ state, offset, end, confirmEnd }: SinkPartition): Promise<this> {
    const run = state as Run | undefined;
    // A log that has been restored from a backup may end before the run.
    if (run?.from === offset && (run.until <= end || run.until <= (await confirmEnd()))) this.#until = run.until;
    return this;
  }

  async write(records: readonly ConnectorRecord[], context: WriteContext): Promise<void> {
    // Only the messages of this call can be left for the next.
    const endAt = this.#items.length === 0 ? performance.now() + CALL_MS_MAX : Number.POSITIVE_INFINITY;
    this.#items = this.#items.concat(this.#itemsOf(records, context));
    while (this.#from < context.next) {
      if (this.#until === undefined) {
        this.#until = context.next;
        if (this.#items.length > 0 && this.#options.format !== 'single') await this.#save(context);
      }
      // A run that was saved before a restart may need several reads.
      if (context.next < this.#until) return;
      await this.#sendRun(context, endAt);
    }
  }

  #itemsOf(records: readonly ConnectorRecord[], context: WriteContext): Item[] {
    const { format } = this.#options;
    return records.flatMap((record): Item | [] => {
      try {
        if (this.#options.envelope) return { record, bytes: Buffer.from(envelopeOf(record)) };
        if (format === 'single') return { record, bytes: record.value ?? Buffer.alloc(0) };
        // JSON has line ends only between its tokens.
        return {
          record,
          bytes: Buffer.from(format === 'lines' ? record.json().replace(/[\r\n]/g, ' ') : record.json()),
        };
      } catch (error) {
        if (!(error instanceof Refusal)) throw error;
        context.refuse(record.message, error);
        return [];
      }
    });
  }

  #save(context: WriteContext): Promise<void> {
    const [from, until] = [this.#from, this.#until];
    return context.checkpoint(from, until === undefined ? undefined : ({ from, until } satisfies Run));
  }

  async #sendRun(context: WriteContext, endAt: number): Promise<void> {
    const until = this.#until as number;
    const run = this.#items.filter(({ record }) => record.message.offset < until);
    let savedAt = performance.now();
    for (let sent = 0; sent < run.length; ) {
      const { seeksBlocker } = context;
      const request = this.#takeRequest(run, sent, seeksBlocker ? 1 : this.#options.batchMax);
      // Saves the progress, so that the requests that have succeeded are not repeated with this one.
      await this.#send(request, context).catch((error) => this.#save(context).then(() => Promise.reject(error)));
      sent += request.length;
      const following = run[sent]?.record;
      if (following?.index !== 0) continue;
      this.#from = following.message.offset;
      this.#responses.clear();
      if (performance.now() - savedAt < CHECKPOINT_MS && !seeksBlocker) continue;
      await this.#save(context);
      savedAt = performance.now();
      const hasFound = seeksBlocker && !context.seeksBlocker && Number.isFinite(endAt);
      if (savedAt < endAt && !hasFound) continue;
      this.#items = [];
      return context.stopAt(this.#from);
    }
    this.#items = this.#items.slice(run.length);
    this.#from = until;
    this.#responses.clear();
    this.#until = undefined;
    await this.#save(context);
  }

  /** Ends a request between messages if it can, because progress is saved only there. */
  #takeRequest(run: readonly Item[], start: number, batchMax: number): readonly Item[] {
    const { format, batchBytesMax } = this.#options;
    const limit = Math.min(run.length, start + (format === 'single' ? 1 : batchMax));
    let [end, bytes] = [start, 1];
    for (; end < limit; end++) {
      bytes += (run[end] as Item).bytes.length + 1;
      if (end > start && bytes > batchBytesMax) break;
    }
    const whole = end - (run[end]?.record.index ?? 0);
    return run.slice(start, whole > start ? whole : end);
  }

  /** Halves a refused request until the record at fault is alone. */
  async #send(items: readonly Item[], context: WriteContext): Promise<void> {
    const [first, last] = [items[0] as Item, items.at(-1) as Item];
    const placeOf = ({ record }: Item): string =>
      `${record.message.offset}${record.index === 0 ? '' : `+${record.index}`}`;
    // A log that has been restored from a backup gives the same offsets to other messages.
    const id = `${this.#prefix}_${fingerprintOf(last.record.message)}_${placeOf(first)}-${placeOf(last)}`;
    const known = this.#responses.get(id);
    const send = async (): Promise<string | null> => {
      await context.stillLeads?.();
      return this.#endpoint.send({ id, ...this.#bodyOf(items) }).catch((error) => {
        if (items.length > 1 || !context.seeksBlocker || isOutage(error)) throw error;
        context.setAside?.(first.record.message, error);
        return null;
      });
    };
    const refusal = known === undefined ? await send() : known;
    this.#responses.set(id, refusal !== null && items.length > 1 ? '' : refusal);
    if (refusal === null) return;
    if (items.length === 1) return context.refuse(first.record.message, refusal);
    await this.#send(items.slice(0, items.length >> 1), context);
    await this.#send(items.slice(items.length >> 1), context);
  }

  #bodyOf(items: readonly Item[]): { contentType: string; body: Buffer } {
    const { format } = this.#options;
    const first = items[0] as Item;
    if (format === 'single')
      return { contentType: this.#options.envelope ? 'application/json' : contentTypeOf(first), body: first.bytes };
    if (format === 'lines')
      return {
        contentType: 'application/x-ndjson',
        body: Buffer.concat(items.flatMap(({ bytes }) => [bytes, LINE_FEED])),
      };
    const parts = items.flatMap(({ bytes }, index) => [index === 0 ? OPEN : COMMA, bytes]);
    return { contentType: 'application/json', body: Buffer.concat([...parts, CLOSE]) };
  }
}
