/** Takes back deletions, purges, resets and shortened retentions. */

import type { Impact } from '../model/operations/impact.ts';
import { stillUndoing } from '../model/operations/impact-text.ts';
import type { Undoable } from '../requests/calls/undo.ts';
import { CallboardError } from './errors.ts';
import type { CallOptions } from './network/call.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';
import { type DestructiveOptions, operate, tryRead } from './operation.ts';
import { CALL_OPTIONS, checkOptions, DESTRUCTIVE_OPTIONS } from './option-check.ts';

/** The entry that was undone or forgotten, and what that did to its consumers. */
export interface UndoResult {
  readonly entry: Undoable;
  readonly impact: Impact;
}

const STILL_UNDOING_HINT = 'Wait with a longer timeout, or watch the progress with "callboard undo list".';

/** Lists, applies and forgets what the broker keeps for undo. It is `admin.undo`. */
export class UndoAdmin {
  readonly #connection: ReconnectingConnection;

  /** Use `client.admin().undo` instead. */
  constructor(connection: ReconnectingConnection) {
    this.#connection = connection;
  }

  /** Lists what the user may undo, newest first. */
  async list(options: CallOptions = {}): Promise<readonly Undoable[]> {
    checkOptions(this.#connection.reporter, 'admin.undo.list()', options, CALL_OPTIONS);
    return (await this.#connection.call({ call: 'undo', action: 'list' }, options)).entries;
  }

  /**
   * Takes an action back. An undo that copies records goes on in the broker after a timeout or a lost connection. Call
   * this again for as long as `list` shows the entry.
   * @throws UNKNOWN_UNDO if the entry was undone, forgotten or given up.
   * @example const [newest] = await admin.undo.list(); await admin.undo.apply(newest.id);
   */
  async apply(id: string, options: DestructiveOptions = {}): Promise<UndoResult> {
    return this.#change('apply', id, options).catch(async (error) => {
      if (error.code !== 'TIMED_OUT' || options.dryRun) throw error;
      const listed = await tryRead({}, (limits) => this.#connection.call({ call: 'undo', action: 'list', id }, limits));
      const progress = listed instanceof CallboardError ? undefined : listed.entries[0]?.progress;
      throw progress
        ? new CallboardError('TIMED_OUT', stillUndoing(id, progress), { hint: STILL_UNDOING_HINT })
        : error;
    });
  }

  /**
   * Makes an action final, and frees its space.
   * @throws UNKNOWN_UNDO
   */
  forget(id: string, options: DestructiveOptions = {}): Promise<UndoResult> {
    return this.#change('forget', id, options);
  }

  async #change(action: 'apply' | 'forget', id: string, options: DestructiveOptions): Promise<UndoResult> {
    checkOptions(this.#connection.reporter, `admin.undo.${action}()`, options, DESTRUCTIVE_OPTIONS);
    const { entries, impact } = await operate(this.#connection, { call: 'undo', action, id }, options);
    return { entry: entries[0] as Undoable, impact };
  }
}
