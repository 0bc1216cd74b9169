/** Appends a snapshot to a state log whose owner is suspended. It replaces the state once its end is committed. */
import { assert } from '../../../src/base/assert.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import type { Task } from '../../messaging/task.ts';
import { SNAPSHOT_VALUES } from '../../state/record.ts';
import type { MirrorHost } from '../host.ts';
import { append, BATCH_BYTES } from './side.ts';

export class SnapshotWriter<Entry> {
  readonly log: PartitionId;
  readonly #host: MirrorHost;
  readonly #token: string;
  readonly #builder = new BatchBuilder();
  #isFinished = false;

  constructor(host: MirrorHost, log: PartitionId, token: string) {
    this.log = log;
    this.#host = host;
    this.#token = token;
    this.#put(host.init.codec.encode(SNAPSHOT_VALUES.begin));
  }

  *add(record: Entry): Task {
    const bytes = this.#host.init.codec.encode(SNAPSHOT_VALUES.part(record));
    if (this.#builder.bytes + bytes.length > BATCH_BYTES) yield* this.#flush();
    this.#put(bytes);
  }

  *finish(): Task {
    this.#put(this.#host.init.codec.encode(SNAPSHOT_VALUES.end));
    this.#isFinished = true;
    yield* this.#flush();
  }

  #put(value: Uint8Array): void {
    assert(!this.#isFinished, 'a record after the end of a snapshot would be lost');
    this.#builder.add(Math.floor(this.#host.context.now()), null, value);
  }

  #flush(): Task<number> {
    return append(this.#host, this.log, this.#builder.finish(this.#host.crc32c), this.#token);
  }
}
