/** Raises the data directory's format once its data needs that, so that earlier releases refuse the directory. */
import type { Context } from '../../runtime/actor.ts';
import { formatNeeded } from '../../src/model/folder-format.ts';
import type { SharedMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { needsMerging } from '../../src/model/ordered-topics.ts';
import type { Topic } from '../../src/model/topic.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';

export interface IdentityFile {
  readonly format: number;
  readonly path: string;
  readonly text: string;
}

const RETRY_MS = 5_000;

export class FolderFormat {
  readonly #context: Context<Continuation>;
  readonly #higher: readonly IdentityFile[];
  #needed: IdentityFile | undefined;
  /** One write at a time, so that a lower format never replaces a higher one. */
  #writing = false;

  /** @param higher the identity file in each format above the one that the directory had at the start. */
  constructor(context: Context<Continuation>, higher: readonly IdentityFile[]) {
    this.#context = context;
    this.#higher = context.shard === 0 ? higher : [];
  }

  note(topic: Topic): void {
    if (needsMerging(topic)) this.#raise(3);
  }

  noteDocuments(metadata: SharedMetadata): void {
    if (this.#higher.length > 0) this.#raise(formatNeeded(metadata));
  }

  #raise(format: number): void {
    const file = this.#higher.find((candidate) => candidate.format === format);
    if (file === undefined || format <= (this.#needed?.format ?? 0)) return;
    this.#needed = file;
    if (!this.#writing) this.#write();
  }

  #write(): void {
    const file = this.#needed as IdentityFile;
    this.#writing = true;
    this.#context.disk.replace(file.path, Buffer.from(file.text), (error) =>
      resume(() => {
        if (error !== null) {
          this.#context.log.warn({ error }, `could not raise the format in ${file.path}; retrying`);
          this.#context.after(
            RETRY_MS,
            resume(() => this.#write()),
          );
        } else if (file === this.#needed) this.#writing = false;
        else this.#write();
      }),
    );
  }
}
