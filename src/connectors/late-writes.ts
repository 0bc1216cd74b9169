/**
 * Keeps a keyed target right although a former leader of the partition has written to it late, as after a freeze. An
 * MQTT broker or a web service cannot fence that node. So the node confirms that it still leads, during each write and
 * after it. If it does not, it stops, and leaves a note that makes its successor send the keyed records again.
 */
import { setTimeout } from 'node:timers/promises';
import type { PluginState } from '../plugins/index.ts';

/** A write confirms the leadership again after this time. */
const PERMIT_MS = 1_000;
/** A node that has been cut off needs a while to reach the controller again. */
const NOTE = { attemptsMax: 600, retryMs: 1_000 };

interface Note {
  readonly from: number;
  /** Tells a further note from the one that a writer is following. */
  readonly count: number;
}

export class LateWrites {
  readonly #state: PluginState;
  readonly #key: string;
  #followed: Note | undefined;
  #confirmedAt = Number.NEGATIVE_INFINITY;

  constructor(state: PluginState, topicId: string, partition: number) {
    this.#state = state;
    this.#key = `lateWrite/${topicId}/${partition}`;
  }

  /** Returns the offset at which a new writer starts. */
  async startOffset(committed: number): Promise<number> {
    this.#followed = await this.#state.get<Note>(this.#key);
    return Math.min(committed, this.#followed?.from ?? committed);
  }

  /** @throws if there is a new note, so that a new writer follows it. */
  async checkNotes(): Promise<void> {
    const note = await this.#state.get<Note>(this.#key);
    if (note !== undefined && note.count !== this.#followed?.count)
      throw new Error(`a former leader has written late; sending the keyed messages from offset ${note.from} again`);
  }

  /** Call once the writer has sent the keyed records again, as far as they were committed. */
  async repaired(): Promise<void> {
    const followed = this.#followed;
    if (followed === undefined) return;
    await this.#state.update<Note | undefined>(this.#key, (note) =>
      note?.count === followed.count ? undefined : note,
    );
    this.#followed = undefined;
  }

  /**
   * Runs a write that begins at the offset `from`.
   * @param write gets a function to call before each request, which returns nothing to wait for within {@link PERMIT_MS} of a confirmation.
   */
  async guard(
    from: number,
    confirmLeader: () => Promise<void>,
    write: (stillLeads: () => Promise<void> | undefined) => unknown,
  ): Promise<void> {
    const confirm = async (): Promise<void> => {
      const askedAt = performance.now();
      await confirmLeader();
      this.#confirmedAt = askedAt;
    };
    const stillLeads = () => (performance.now() - this.#confirmedAt > PERMIT_MS ? confirm() : undefined);
    await stillLeads();
    try {
      await write(stillLeads);
    } finally {
      await confirm().catch((error) => {
        void this.#leaveNote(from);
        throw error;
      });
    }
  }

  async #leaveNote(from: number): Promise<void> {
    const add = (note: Note | undefined): Note => ({
      from: Math.min(from, note?.from ?? from),
      count: (note?.count ?? 0) + 1,
    });
    for (let attempt = 0; attempt < NOTE.attemptsMax; attempt++) {
      const [{ status }] = await Promise.allSettled([this.#state.update(this.#key, add)]);
      if (status === 'fulfilled') return;
      await setTimeout(NOTE.retryMs, null, { ref: false });
    }
  }
}
