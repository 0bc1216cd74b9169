/**
 * Writes the documents by which release 0.6.0 knows which kinds of data are stored. This release stores all of them
 * without asking, and a node of 0.6.0 in the same cluster, or after a downgrade, would overlook a kind without its marker.
 */
import type { Context } from '../../runtime/actor.ts';
import { FORMAT_MARKERS, FORMATS_DOCUMENTS } from '../../src/model/features.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { askCatalog } from '../messaging/ask-catalog.ts';
import type { Continuation } from '../messaging/continuation.ts';

const MARKERS = [
  [FORMATS_DOCUMENTS, FORMAT_MARKERS],
  // Without it, release 0.6.0 has undo off by default, and gives up what this release keeps.
  ['undo-default', ['new-cluster']],
] as const;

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
    const isMissing = (namespace: string, key: string): boolean => documents.get(namespace, key) === undefined;
    const missing = MARKERS.find(([namespace, keys]) => keys.some((key) => isMissing(namespace, key)));
    if (missing === undefined) return;
    const [namespace, keys] = missing;
    this.#isWriting = true;
    const write = { type: 'writeDocuments', namespace, writes: keys.map((key) => ({ key, json: 'true' })) } as const;
    askCatalog(this.#context, write, this.#context.monotonic() + WRITE_MS_MAX, ({ ok }) =>
      this.#context.after(ok ? 0 : RETRY_MS, () => this.#continue()),
    );
  }

  #continue(): void {
    this.#isWriting = false;
    this.writeMissing();
  }
}
