/** Raises the data folder's format once its data needs that, so that earlier releases refuse the directory. */
import type { Address, Context } from '../../runtime/actor.ts';
import { FEATURES, highestInUse, supports } from '../../src/model/features.ts';
import type { ShardMetadata, SharedMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { needsMerging } from '../../src/model/ordered-topics.ts';
import type { Topic } from '../../src/model/topic.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import type { FormatRequired, MetadataRequest } from './contract.ts';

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
  #written = 0;
  /** By actor and feature. */
  readonly #waiting = new Map<string, { readonly format: number; reply(isRaised: boolean): void }>();

  /** @param higher the identity file in each format above the one that the directory had at the start. */
  constructor(context: Context<Continuation>, higher: readonly IdentityFile[]) {
    this.#context = context;
    this.#higher = context.shard === 0 ? higher : [];
  }

  follow({ documents }: SharedMetadata, changes: readonly { readonly topic: Topic }[]): void {
    if (this.#higher.length === 0) return;
    const hasWideTopics = changes.some(({ topic }) => needsMerging(topic));
    this.#raise(highestInUse('format', documents, hasWideTopics));
  }

  /** Even data that only this node reads waits for the other nodes, so that an upgrade can be rolled back. */
  require(
    { request, feature }: MetadataRequest & { type: 'requireFormat' },
    metadata: ShardMetadata,
    from: Address,
  ): void {
    const { format } = FEATURES[feature];
    const reply = (isRaised: boolean): void =>
      this.#context.reply(from, { type: 'formatRequired', request, isRaised } satisfies FormatRequired);
    if (format <= this.#written || !this.#higher.some((file) => file.format === format)) reply(true);
    else if (!metadata.registered || !supports(metadata.cluster, feature)) reply(false);
    else {
      this.#waiting.set(`${from.name} ${feature}`, { format, reply });
      this.#raise(format);
    }
  }

  #onWritten(file: IdentityFile): void {
    this.#written = file.format;
    this.#context.log.info({ format: file.format }, "raised the data folder's format; earlier releases may refuse it");
    for (const [name, { format, reply }] of this.#waiting)
      if (format <= file.format && this.#waiting.delete(name)) reply(true);
    if (file === this.#needed) this.#writing = false;
    else this.#write();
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
          this.#context.after(RETRY_MS, () => this.#write());
        } else this.#onWritten(file);
      }),
    );
  }
}
