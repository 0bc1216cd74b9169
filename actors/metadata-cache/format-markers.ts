/**
 * Writes the documents by which release 0.6.0 knows which kinds of data are stored. This release stores all of them
 * without asking, and a node of 0.6.0 in the same cluster, or after a downgrade, would overlook a kind without its marker.
 *
 * Also takes this node through the steps of {@link FORMAT_11}. The last step waits even for members that are down: with
 * a folder of format 10, such a member could return as a voter of release 0.6.0, become the controller and admit itself.
 */
import type { Context } from '../../runtime/actor.ts';
import { FOLDER_FORMAT, FORMAT_11, FORMAT_MARKERS, FORMATS_DOCUMENTS } from '../../src/model/features.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { askCatalog } from '../messaging/ask-catalog.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';

export type IdentityFile = { readonly path: string; readonly text: string };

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
  /** Undefined once the folder has format 11. */
  #unwritten: IdentityFile | undefined;
  #isRaiseWanted = false;
  #isWriting = false;

  constructor(context: Context<Continuation>, metadata: ShardMetadata, raisedIdentity: IdentityFile | undefined) {
    this.#context = context;
    this.#metadata = metadata;
    this.#unwritten = raisedIdentity;
  }

  requestRaise(): void {
    this.#isRaiseWanted = true;
    this.writeMissing();
  }

  writeMissing(): void {
    const { documents, loaded, registered } = this.#metadata;
    if (this.#unwritten && !this.#isWriting && this.#has(FORMAT_11.requested)) this.#raiseFolder(this.#unwritten);
    if (this.#isWriting || !loaded || !registered) return;
    const isMissing = (namespace: string, key: string): boolean => documents.get(namespace, key) === undefined;
    const due = [...MARKERS, [FORMATS_DOCUMENTS, this.#nextStep()] as const];
    const missing = due.find(([namespace, keys]) => keys.some((key) => isMissing(namespace, key)));
    if (missing === undefined) return;
    const [namespace, keys] = missing;
    this.#isWriting = true;
    const write = { type: 'writeDocuments', namespace, writes: keys.map((key) => ({ key, json: 'true' })) } as const;
    askCatalog(this.#context, write, this.#context.monotonic() + WRITE_MS_MAX, ({ ok }) =>
      this.#context.after(ok ? 0 : RETRY_MS, () => this.#continue()),
    );
  }

  #has(key: string): boolean {
    return this.#metadata.documents.get(FORMATS_DOCUMENTS, key) !== undefined;
  }

  /** The markers of format 11 that this node can write now. If the raise is requested, its own folder is raised. */
  #nextStep(): string[] {
    if (!this.#has(FORMAT_11.requested)) return this.#isRaiseWanted ? [FORMAT_11.requested] : [];
    if (this.#has(FORMAT_11.inUse)) return [];
    const { cluster, node } = this.#metadata;
    const awaited = cluster.members.filter(({ directory }) => !this.#has(FORMAT_11.raised(directory)));
    if (awaited.length === 0) return [FORMAT_11.inUse];
    return awaited.filter(({ id }) => id === node).map(({ directory }) => FORMAT_11.raised(directory));
  }

  #raiseFolder({ path, text }: IdentityFile): void {
    const { disk, log } = this.#context;
    this.#isWriting = true;
    disk.replace(path, Buffer.from(text), (error) =>
      resume(() => {
        if (error === null) {
          this.#unwritten = undefined;
          log.info({ format: FOLDER_FORMAT }, "raised the data folder's format; earlier releases refuse it");
        } else log.warn({ error }, `could not raise the format in ${path}; retrying`);
        this.#context.after(error === null ? 0 : RETRY_MS, () => this.#continue());
      }),
    );
  }

  #continue(): void {
    this.#isWriting = false;
    this.writeMissing();
  }
}
