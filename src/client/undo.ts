/** Takes back deletions, purges, resets and shortened retentions. */

import type { Impact } from '../model/operations/impact.ts';
import type { Undoable } from '../requests/calls/undo.ts';
import type { CallOptions } from './network/call.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';
import { type DestructiveOptions, operate } from './operation.ts';
import { CALL_OPTIONS, checkOptions, DESTRUCTIVE_OPTIONS } from './option-check.ts';

/** The entry that was undone or forgotten, and what that did to its consumers. */
export interface UndoResult {
  readonly entry: Undoable;
  readonly impact: Impact;
}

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
   * Takes an action back. After a timeout or a lost connection, call it again for as long as `list` shows the entry.
   * @throws UNKNOWN_UNDO if the entry was undone, forgotten or given up.
   * @example const [newest] = await admin.undo.list(); await admin.undo.apply(newest.id);
   */
  apply(id: string, options: DestructiveOptions = {}): Promise<UndoResult> {
    return this.#change('apply', id, options);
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
