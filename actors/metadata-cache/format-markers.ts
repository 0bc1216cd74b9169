/**
 * Writes the documents by which release 0.6.0 knows which kinds of data are stored. This release stores all of them
 * without asking, and a node of 0.6.0 in the same cluster, or after a downgrade, would overlook a kind without its marker.
 */
import type { Context } from '../../runtime/actor.ts';
import { FORMAT_MARKERS, FORMATS_DOCUMENTS } from '../../src/model/features.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { askCatalog } from '../messaging/ask-catalog.ts';
import type { Continuation } from '../messaging/continuation.ts';

const WRITE_MS_MAX = 10_000;
const RETRY_MS = 1_000;

export class FormatMarkers {
  readonly #context: Context<Continuation>;
  readonly #metadata: ShardMetadata;
  #isWriting = false;

  constructor(context: Context<Continuation>, metadata: ShardMetadata) {
    this.#context = context;
    this.#metadata = metadata;
  }

  writeMissing(): void {
    const { documents, registered } = this.#metadata;
    if (this.#isWriting || !registered) return;
    const missing = FORMAT_MARKERS.filter((key) => documents.get(FORMATS_DOCUMENTS, key) === undefined);
    if (missing.length === 0) return;
    this.#isWriting = true;
    const writes = missing.map((key) => ({ key, json: 'true' }));
    const write = { type: 'writeDocuments', namespace: FORMATS_DOCUMENTS, writes } as const;
    askCatalog(this.#context, write, this.#context.monotonic() + WRITE_MS_MAX, ({ ok }) => {
      if (ok) this.#isWriting = false;
      else this.#context.after(RETRY_MS, () => this.#retry());
    });
  }

  #retry(): void {
    this.#isWriting = false;
    this.writeMissing();
  }
}
