/** Creates a backup: pins the logs, takes a cut, and copies what the previous backup lacks. */

import { randomBytes } from 'node:crypto';
import { quoteShort } from '../base/text.ts';
import { crc32c } from '../client/checksum.ts';
import { CallboardError } from '../client/index.ts';
import type { PortableRecord } from '../core/catalog/restore-checks.ts';
import { id as brand } from '../model/ids.ts';
import { MIB } from '../model/limits.ts';
import { matchesGlob } from '../model/mirror/spec.ts';
import { PIN_MS } from '../model/operations/backup.ts';
import { eraseWithinMsOf } from '../model/topics/erasure.ts';
import { isCompacted, isInternal, type Topic } from '../model/topics/topic.ts';
import { batchesIn, hasValidCrc, readBaseOffset, readNextOffset, readRecordCount } from '../records/batch.ts';
import type { Cut } from '../requests/calls/backups.ts';
import type { ReplyOf } from '../requests/request.ts';
import { sha256 } from './cipher.ts';
import { BACKUP_FORMAT, type BackedUpLog, type Manifest, objectsOf, type Piece, sizeOf } from './manifest.ts';
import { call, inParallel, pause, type Run } from './run.ts';
import type { Target } from './target.ts';
import { Uploads } from './uploads.ts';
import { mirrorsIn, topicsOf } from './verify.ts';

/** An object is closed at the first batch that reaches this size, so equal batches give equal objects. */
const PIECE_BYTES = 4 * MIB;
const RENEW_MS = PIN_MS / 5;
/** How long the command tries to remove its pin, which otherwise lapses. */
const UNPIN_MS = 5_000;

export interface Created {
  readonly manifest: Manifest;
  /** The backup that this one continues, if it could use any of its objects. */
  readonly basedOn: string | null;
  readonly notes: readonly string[];
}

type CutLog = Cut['logs'][number];

/** Ids sort by age, also within a second and if the clock was set back. */
function nextId(ids: readonly string[]): string {
  const [, ...parts] =
    /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z/.exec(ids.findLast((id) => /^\d{8}T/.test(id)) ?? '') ?? [];
  const last = Date.parse(`${parts.slice(0, 3).join('-')}T${parts.slice(3).join(':')}Z`) || 0;
  const time = new Date(Math.max(Date.now(), last + 1_000)).toISOString().replace(/[-:]|\.\d+/g, '');
  return `${time}-${randomBytes(3).toString('hex')}`;
}

export interface CreateOptions {
  /**
   * How the objects of the previous backup are checked. By default they are read in full, unless the store vouches for
   * their contents. True reads them in any store, and false reads only those that were modified since.
   */
  readonly recheck?: boolean | undefined;
  /** Patterns of the topics to leave out. */
  readonly exclude?: readonly string[] | undefined;
}

export async function createBackup(target: Target, run: Run, options: CreateOptions = {}): Promise<Created> {
  const { progress, signal } = run;
  const newest = await target.newest(({ state }) => state === 'complete');
  const previous = newest?.state === 'complete' ? newest.manifest : undefined;
  const objects = previous === undefined ? [] : objectsOf(previous);
  const uploads = new Uploads(target);
  const doubtful = previous === undefined ? [] : await uploads.toCheck(previous, options.recheck);
  progress.begin('checking the previous backup', sizeOf(doubtful));
  await inParallel(doubtful, signal, async (object) => {
    await uploads.check(object);
    progress.done += object.bytes;
  });
  progress.begin('taking a consistent cut');
  const id = nextId(await target.ids());
  const tell = async (action: 'renew' | 'succeeded' | 'end', timeoutMs: number): Promise<boolean> => {
    const limited = { ...run, timeoutMs, signal: AbortSignal.timeout(timeoutMs) };
    return (await Promise.allSettled([call(limited, { call: 'backup', action, id })]))[0].status === 'fulfilled';
  };
  await call(run, { call: 'backup', action: 'begin', id });
  // On a slow link, one upload can outlast the pin. If it lapses anyway, the next read fails.
  const renewal = setInterval(() => void tell('renew', RENEW_MS), RENEW_MS);
  try {
    await uploads.start(id);
    const lost = objects.filter((object) => !uploads.isIntact(object)).length;
    const created = await new Creation(uploads, run, id, previous, options).run(target.cipher.keyId !== null);
    await uploads.confirm(created.manifest);
    await target.finish(created.manifest);
    const notes = [...uploads.notes, ...created.notes];
    if (lost > 0)
      notes.unshift(
        `backup ${previous?.id} had archived, missing or damaged objects (${lost}); this backup does not depend on them`,
      );
    if (!(await tell('succeeded', run.timeoutMs)))
      notes.push('the cluster could not record this backup, so its metric shows the age of an earlier one');
    return { ...created, notes };
  } finally {
    clearInterval(renewal);
    await tell('end', UNPIN_MS);
  }
}

class Creation {
  readonly #uploads: Uploads;
  readonly #run: Run;
  readonly #id: string;
  readonly #previous: Manifest | undefined;
  readonly #options: CreateOptions;
  readonly #notes: string[] = [];
  readonly #deleted = new Set<number>();
  #isIncremental = false;

  constructor(uploads: Uploads, run: Run, id: string, previous: Manifest | undefined, options: CreateOptions) {
    this.#uploads = uploads;
    this.#run = run;
    this.#id = id;
    this.#previous = previous;
    this.#options = options;
  }

  async run(isEncrypted: boolean): Promise<Created> {
    const run = this.#run;
    const { bytes } = await call(run, { call: 'backup', action: 'cut', id: this.#id });
    const createdAt = Date.now();
    const cut: Cut = JSON.parse(new TextDecoder().decode(bytes));
    const topics = new Map(topicsOf(cut.metadata as PortableRecord[]).map((topic) => [topic.id, topic]));
    const earlier = new Map(this.#previous?.logs.map((log) => [log.log, log]));
    if (this.#previous?.cluster !== cut.cluster) earlier.clear();
    const byName = new Map<unknown, Topic>([...topics.values()].map((topic) => [topic.name, topic]));
    // Reused pieces would carry erased records into every later backup.
    const isErased = ({ topic }: CutLog): boolean =>
      eraseWithinMsOf({ topic: (name) => byName.get(name) }, topics.get(topic)) !== undefined;
    const excluded = this.#exclude(topics);
    const included = cut.logs.filter(({ topic }) => topic === 0 || topics.has(topic));
    run.progress.begin(
      'copying',
      included.reduce((sum, { begin, end }) => sum + end - begin, 0),
    );
    const logs = await inParallel(included, run.signal, (log, signal) =>
      this.#copyUnlessDeleted(
        { ...run, signal },
        log,
        topics.get(log.topic),
        isErased(log) ? undefined : earlier.get(log.log),
      ),
    );
    for (const { id, name, settings } of topics.values())
      if (this.#deleted.has(id)) this.#notes.push(`topic ${name}: left out, because it was deleted during the backup`);
      else if (settings.archive)
        this.#notes.push(`topic ${name}: its archive is not copied, so a restore needs the same remote.url to read it`);
    const metadata = (cut.metadata as PortableRecord[]).filter(
      (record) => record.type !== 'topic' || (topics.has(record.topic.id) && !this.#deleted.has(record.topic.id)),
    );
    for (const { name, secrets } of isEncrypted ? [] : mirrorsIn(metadata))
      if (typeof secrets === 'string' && /"(password|key)":/.test(secrets))
        this.#notes.push(`mirror ${name}: its credentials are in the backup as plain text; see --key-file`);
    const { cluster = cut.cluster, id } = this.#previous ?? {};
    if (cluster !== cut.cluster && id !== cut.restoredFrom)
      this.#notes.push(`backup ${id} is of another cluster, so a restore from this target needs --id`);
    const contents = {
      id: this.#id,
      createdAt,
      cluster: cut.cluster,
      ...(cut.restoredFrom !== undefined && { restoredFrom: cut.restoredFrom }),
      ...(excluded.length > 0 && { excluded }),
      featureLevel: cut.featureLevel,
      topics: topics.size - this.#deleted.size,
      metadata: await this.#uploads.write(Buffer.from(JSON.stringify(metadata))),
      logs: logs.flatMap((log) => (log === null || this.#deleted.has(log.topic) ? [] : log)),
    };
    const hasCopies = objectsOf(contents).some(({ copy }) => copy !== undefined);
    const manifest = { format: isEncrypted || hasCopies ? BACKUP_FORMAT : 1, ...contents };
    return { manifest, basedOn: this.#isIncremental ? (this.#previous?.id ?? null) : null, notes: this.#notes };
  }

  /** Removes the excluded topics, and returns their names. */
  #exclude(topics: Map<number, Topic>): string[] {
    const all = [...topics.values()];
    for (const pattern of this.#options.exclude ?? []) {
      const found = all.filter(({ name }) => !isInternal(name) && matchesGlob(pattern, name));
      if (found.length === 0) this.#notes.push(`no topic matches --exclude ${quoteShort(pattern)}`);
      for (const { id } of found) topics.delete(id);
    }
    return all.flatMap(({ id, name }) => (topics.has(id) ? [] : name));
  }

  async #copyUnlessDeleted(run: Run, log: CutLog, topic?: Topic, earlier?: BackedUpLog): Promise<BackedUpLog | null> {
    try {
      return await this.#copy(run, log, topic, earlier);
    } catch (error) {
      if (!(error instanceof CallboardError && error.code === 'UNKNOWN_TOPIC')) throw error;
      this.#deleted.add(log.topic);
      return null;
    }
  }

  #read(run: Run, { topic, log }: CutLog, offset: number, bytesMax = MIB): Promise<ReplyOf<'readLog'>> {
    return call(run, { call: 'readLog', id: this.#id, topic, log, offset: brand(offset), bytesMax });
  }

  /**
   * The pieces of the previous backup that are still part of the log. Compaction rewrites the past, and may have done so
   * under other settings. A log that has lost records and reused their offsets no longer has the same last batch.
   */
  async #reusable(run: Run, log: CutLog, topic: Topic | undefined, earlier: BackedUpLog | undefined): Promise<Piece[]> {
    if (earlier?.last === undefined || earlier.version !== (topic?.version ?? 0)) return [];
    // Without new records, compaction has removed only what later records of the earlier copy supersede.
    const isIdle = earlier.end === log.end && earlier.pieces.every((piece) => this.#uploads.canShare(piece));
    if (topic && isCompacted(topic.settings) && (!isIdle || this.#options.recheck)) return [];
    if (earlier.begin > log.begin) return [];
    if (earlier.end > log.end || earlier.end <= log.begin) return [];
    const [last] = batchesIn((await this.#read(run, log, Math.max(earlier.last.offset, log.begin), 1)).bytes);
    if (last === undefined || sha256(last) !== earlier.last.hash) return [];
    const pieces = earlier.pieces.filter(({ end }) => end > log.begin);
    const lost = pieces.findIndex((piece) => !this.#uploads.canShare(piece));
    return lost < 0 ? pieces : pieces.slice(0, lost);
  }

  async #copy(run: Run, log: CutLog, topic: Topic | undefined, earlier: BackedUpLog | undefined): Promise<BackedUpLog> {
    const name = topic ? `partition ${topic.partitions.indexOf(log.log)} of ${topic.name}` : `internal log ${log.log}`;
    const copy = new LogCopy(this.#uploads, log, await this.#reusable(run, log, topic, earlier), earlier);
    this.#isIncremental ||= copy.next > log.begin;
    let [counted, movedAt] = [log.begin, performance.now()];
    while (copy.next < log.end) {
      const before = copy.next;
      const { begin, bytes } = await this.#read(run, log, before);
      if (begin <= before) await copy.add(bytes);
      else if (topic === undefined) throw new Error(`${name} was trimmed during the backup; repeat the backup`);
      else copy.startOver(begin);
      run.progress.done += copy.uploaded - counted;
      counted = copy.uploaded;
      if (copy.next > before) movedAt = performance.now();
      else if (performance.now() - movedAt < run.timeoutMs) await pause(run);
      else throw new Error(`${name} has lost offset ${before} during the backup; repeat the backup`);
    }
    const copied = await copy.finish(topic?.version ?? 0);
    run.progress.done += log.end - counted;
    if (copied.begin > log.begin)
      this.#notes.push(
        `${name}: starts at offset ${copied.begin}, because earlier records were deleted during the backup`,
      );
    return copied;
  }
}

/** Packs the batches of one log into pieces. */
class LogCopy {
  /** The offset to read. */
  next: number;
  readonly #uploads: Uploads;
  readonly #log: CutLog;
  /** The pieces of the previous backup, by their end offsets. */
  readonly #earlier: ReadonlyMap<number, Piece>;
  #begin: number;
  #pieces: Piece[];
  #last: BackedUpLog['last'];
  /** The open piece. */
  #start: number;
  #batches: Uint8Array[] = [];
  #bytes = 0;

  constructor(uploads: Uploads, log: CutLog, reused: Piece[], earlier: BackedUpLog | undefined) {
    this.#uploads = uploads;
    this.#log = log;
    this.#earlier = new Map(earlier?.pieces.map((piece) => [piece.end, piece]));
    this.#begin = log.begin;
    this.#pieces = reused;
    this.next = reused.at(-1)?.end ?? log.begin;
    this.#start = this.next;
    if (reused.length > 0 && this.next === earlier?.end) this.#last = earlier.last;
  }

  /** The offset below which the target has the records. */
  get uploaded(): number {
    return Math.max(this.#begin, this.#start);
  }

  async add(read: Uint8Array): Promise<void> {
    for (const batch of batchesIn(Buffer.from(read))) {
      const [base, next] = [readBaseOffset(batch), readNextOffset(batch)];
      if (!hasValidCrc(batch, 0, crc32c)) throw new Error(`offset ${base} of log ${this.#log.log} arrived damaged`);
      // Only the start of a log can fall within a batch that has records. Replicas may divide a gap differently.
      const isFirst = this.next === this.#begin && readRecordCount(batch) > 0;
      if (next <= this.#log.end && next > this.next && (base >= this.next || isFirst)) {
        this.#start = Math.min(this.#start, base);
        this.#batches.push(batch);
        this.#bytes += batch.length;
      }
      this.next = Math.max(this.next, Math.min(next, this.#log.end));
      if (this.#isFull) await this.#close();
    }
  }

  /** A log that is read again is divided as before, so that its unchanged pieces need no upload. */
  get #isFull(): boolean {
    const earlier = this.#earlier.get(this.next);
    if (earlier === undefined) return this.#bytes >= PIECE_BYTES;
    return this.#bytes >= PIECE_BYTES / 16 || (earlier.start === this.#start && earlier.bytes === this.#bytes);
  }

  /** Retention has overtaken the copy. A log with a hole would hide the loss, so the backup starts where the log does. */
  startOver(begin: number): void {
    this.#begin = Math.min(begin, this.#log.end);
    this.next = this.#begin;
    this.#start = this.#begin;
    this.#pieces = [];
    this.#batches = [];
    this.#bytes = 0;
    this.#last = undefined;
  }

  async finish(version: number): Promise<BackedUpLog> {
    if (this.next > this.#start) await this.#close();
    const begin = Math.min(this.#begin, this.#log.end);
    return { ...this.#log, begin, pieces: this.#pieces, ...(this.#last && { last: this.#last }), version };
  }

  async #close(): Promise<void> {
    const last = this.#batches.at(-1);
    if (last !== undefined) this.#last = { offset: readBaseOffset(last), hash: sha256(last) };
    const object = await this.#uploads.write(Buffer.concat(this.#batches.splice(0)));
    this.#pieces.push({ ...object, start: this.#start, end: this.next });
    this.#start = this.next;
    this.#bytes = 0;
  }
}
