/** Raises the data directory's format once its data needs that, so that earlier releases refuse the directory. */
import type { Context } from '../../runtime/actor.ts';
import { AMQP_DOCUMENTS } from '../../src/model/amqp/management.ts';
import type { SharedMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { packsRetained } from '../../src/model/mqtt/level.ts';
import { needsMerging } from '../../src/model/ordered-topics.ts';
import type { Topic } from '../../src/model/topic.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';

export interface IdentityFile {
  readonly path: string;
  readonly text: string;
}

const RETRY_MS = 5_000;

export class FolderFormat {
  readonly #context: Context<Continuation>;
  #raised: IdentityFile | undefined;

  /** @param raised the identity file in the higher format, unless the directory has that format already. */
  constructor(context: Context<Continuation>, raised: IdentityFile | undefined) {
    this.#context = context;
    this.#raised = context.shard === 0 ? raised : undefined;
  }

  note(topic: Topic): void {
    if (needsMerging(topic)) this.#raise();
  }

  noteDocuments(metadata: SharedMetadata): void {
    if (packsRetained(metadata) || metadata.documents.version(AMQP_DOCUMENTS) > 0) this.#raise();
  }

  #raise(): void {
    if (this.#raised === undefined) return;
    this.#write(this.#raised);
    this.#raised = undefined;
  }

  #write(file: IdentityFile): void {
    this.#context.disk.replace(file.path, Buffer.from(file.text), (error) =>
      resume(() => {
        if (error === null) return;
        this.#context.log.warn({ error }, `could not raise the format in ${file.path}; retrying`);
        this.#context.after(
          RETRY_MS,
          resume(() => this.#write(file)),
        );
      }),
    );
  }
}
