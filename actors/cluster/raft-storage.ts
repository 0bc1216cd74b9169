/**
 * The files of the Raft actor: the metadata log, its mark, and the identity that replaces the data folder's after a
 * loss. Disk errors crash the actor, which then starts again from the files.
 */
import type { Context } from '../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../runtime/ports.ts';
import { assert } from '../../src/base/assert.ts';
import { mayBeTorn, NO_MARK } from '../../src/core/log/format/marks.ts';
import {
  decodeIdentity,
  encodeIdentity,
  frameRecord,
  METADATA_ID_PATH,
  METADATA_LOG_PATH,
  readRecords,
  type StoredWrite,
} from '../../src/core/raft/file-format.ts';
import type { RaftWrite } from '../../src/core/raft/messages.ts';
import { CATALOG_PARTITION } from '../../src/model/ids.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../messaging/continuation.ts';
import { MarkWriter, PendingMarks, readMark } from '../partition/replication/marks.ts';
import { withReserves } from '../reserves.ts';
import type { StateCodec } from '../state/record.ts';

export interface StoredRaft {
  /** Undefined if the node still has the identity of its data folder. */
  readonly directory: string | undefined;
  /** Null if the log is corrupt. */
  readonly writes: readonly RaftWrite[] | null;
  /** Why the files cannot be trusted to hold every vote and entry that this server has acknowledged. */
  readonly loss: string | null;
  /** Without its marks, the node cannot tell whether it has lost anything else. */
  readonly hasLostMarks: boolean;
}

export class RaftStorage {
  readonly #context: Context<Continuation>;
  readonly #codec: StateCodec;
  readonly #marks = new PendingMarks();
  readonly #markWriter: MarkWriter;
  #file: DiskFile | undefined;
  #position = 0;
  #sequence = 0;
  #marked = 0;

  constructor(context: Context<Continuation>, codec: StateCodec) {
    this.#context = context;
    this.#codec = codec;
    this.#markWriter = new MarkWriter(context, this.#marks, codec.crc32c, ({ durable }) => {
      this.#marked = durable;
    });
  }

  load(done: (stored: StoredRaft) => void): void {
    const { crc32c, decode } = this.#codec;
    readMark(this.#context, CATALOG_PARTITION, crc32c, ({ durable: marked }, slot) =>
      this.#read(METADATA_ID_PATH, (identity) =>
        this.#read(METADATA_LOG_PATH, (file) => {
          const records = file === undefined ? [] : readRecords(file, crc32c);
          const writes = records?.map((record) => decode(record) as StoredWrite) ?? null;
          const directory = identity && decodeIdentity(identity, crc32c);
          const sequence = writes?.at(-1)?.sequence ?? 0;
          this.#sequence = Math.max(sequence, marked);
          const hasLostMarks = marked < (writes?.at(-1)?.marked ?? 0) && !(marked === 0 && mayBeTorn(slot));
          if (!hasLostMarks) this.#marked = writes?.at(-1)?.marked ?? 0;
          let loss: string | null = null;
          if (writes === null) loss = `${METADATA_LOG_PATH} is corrupt`;
          else if (sequence < marked) loss = `${METADATA_LOG_PATH} has lost its last ${marked - sequence} writes`;
          else if (directory === null) loss = `${METADATA_ID_PATH} is corrupt`;
          done({ directory: directory ?? undefined, writes, loss, hasLostMarks });
        }),
      ),
    );
  }

  /** A corrupt log is renamed only after that, because it is the evidence of the loss. */
  changeIdentity(directory: string, isLogCorrupt: boolean, done: () => void): void {
    const { disk } = this.#context;
    const keepLog = (): void =>
      disk.rename(METADATA_LOG_PATH, `${METADATA_LOG_PATH}.damaged`, (error) => unlessFailed(error, done));
    disk.replace(METADATA_ID_PATH, encodeIdentity(directory, this.#codec.crc32c), (error) =>
      unlessFailed(error, isLogCorrupt ? keepLog : done),
    );
  }

  write(write: RaftWrite, done: () => void): void {
    const { disk } = this.#context;
    const stored: StoredWrite = { ...write, sequence: ++this.#sequence, marked: this.#marked };
    const position = write.snapshot === undefined ? this.#position : 0;
    const record = frameRecord(this.#codec.encode(stored), position, this.#codec.crc32c);
    const written = (): void => {
      this.#marks.byPartition.set(CATALOG_PARTITION, { ...NO_MARK, durable: this.#sequence });
      this.#markWriter.advance();
      done();
    };
    this.#position = position + record.length;
    if (position > 0) {
      const file = this.#file;
      assert(file !== undefined, 'the first write creates the file');
      this.#store((ended) => disk.write(file, [record], position, ended), written);
      return;
    }
    if (this.#file !== undefined) disk.close(this.#file, IGNORE_RESULT);
    this.#store(
      (ended) => disk.replace(METADATA_LOG_PATH, record, ended),
      () => this.#open(written),
    );
  }

  /** Any entry may be a deletion, or precede one, so all may use the reserves of a full disk. */
  #store(write: (ended: (error: DiskError | null) => Continuation) => void, next: () => void): void {
    withReserves(
      this.#context,
      (done) => write((error) => resume(() => done(error))),
      (error) => unlessFailed(error, next).run(),
    );
  }

  #open(done: () => void): void {
    this.#context.disk.open(METADATA_LOG_PATH, { mode: 'write', durable: true }, (error, file) =>
      unlessFailed(error, () => {
        this.#file = file;
        done();
      }),
    );
  }

  #read(path: string, done: (bytes: Uint8Array | undefined) => void): void {
    this.#context.disk.readAll(path, (error, bytes) =>
      unlessFailed(error?.code === 'ENOENT' ? null : error, () => done(bytes)),
    );
  }
}

function unlessFailed(error: DiskError | null, next: () => void): Continuation {
  return resume(() => {
    if (error !== null) throw new Error(`cannot access ${METADATA_LOG_PATH}: ${error.message}`);
    next();
  });
}
