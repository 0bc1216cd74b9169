/**
 * Writes the last uses that this node's shards have counted to the metadata, as model/activity/saved-uses.ts explains. It
 * also has the shards forget the totals of users who have gone.
 */

import { setTimeout } from 'node:timers/promises';
import { brokerNow } from '../../runtime/platform/broker-now.ts';
import type { AdminHost } from '../admin/broker.ts';
import { SINCE, USE_DOCUMENTS } from '../model/activity/use.ts';
import type { Fault } from '../model/faults.ts';
import type { DocumentWrite } from '../model/metadata/documents.ts';
import type { MonitorQuery, MonitorResults } from '../requests/monitoring.ts';

const INTERVAL_MS = 10_000;
const REQUEST_MS_MAX = 5_000;
/** A stopping node may have lost its quorum. */
const STOP_MS_MAX = 1_000;
const CHANGES_PER_ROUND = 20;
/** After a conflict, the shard needs time to learn of the other write. */
const CONFLICT_MS = 25;

type Host = Pick<AdminHost, 'ask' | 'logger'> & {
  readonly settings: { readonly node: number; readonly shards: number };
};

export class UseSaver {
  readonly #host: Host;
  readonly #timer = setInterval(() => this.save(), INTERVAL_MS).unref();
  /** From this time on, all nodes have counted. */
  readonly #since: number;
  #saving: Promise<void> | null = null;
  #isFull = false;
  #isClosed = false;

  constructor(host: Host, startedAt: number) {
    this.#host = host;
    this.#since = startedAt;
  }

  /** What fails stays unsaved until the next round. */
  save(): Promise<void> {
    this.#saving ??= this.#saveShards()
      .catch((error: unknown) => this.#host.logger.warn({ error: String(error) }, 'failed to save the last uses'))
      .finally(() => {
        this.#saving = null;
      });
    return this.#saving;
  }

  /** Call before the shards stop. @param other another last save, which gets the same time. */
  async finish(other?: Promise<void>): Promise<void> {
    const saved = Promise.resolve(this.#saving).then(() => this.save());
    await Promise.race([Promise.allSettled([saved, other]), setTimeout(STOP_MS_MAX, undefined, { ref: false })]);
    this.close();
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
  }

  async #saveShards(): Promise<void> {
    for (let shard = 0; shard < this.#host.settings.shards; shard++)
      for (let changes = 0; changes < CHANGES_PER_ROUND && (await this.#saveSome(shard)); ) changes++;
    await this.#forgetDepartedUsers();
  }

  async #forgetDepartedUsers(): Promise<void> {
    const askAll = (query: MonitorQuery) =>
      Promise.all(
        Array.from({ length: this.#host.settings.shards }, async (_, shard) => {
          const { result } = await this.#ask<MonitorResults['idleUsers']>(`monitor/${shard}`, {
            type: 'monitor',
            query,
          });
          return result ?? [];
        }),
      );
    const among = [...new Set((await askAll({ kind: 'idleUsers' })).flat())];
    if (among.length === 0) return;
    const idle = (await askAll({ kind: 'idleUsers', among })).map((users) => new Set(users));
    const users = among.filter((user) => idle.every((ofShard) => ofShard.has(user)));
    if (users.length > 0) await askAll({ kind: 'forgetUsers', users });
  }

  /** Returns true if the shard may have more. */
  async #saveSome(shard: number): Promise<boolean> {
    const { result } = await this.#ask(`monitor/${shard}`, { type: 'monitor', query: { kind: 'unsavedUses' } });
    if (result === undefined || result.writes.length === 0) return false;
    const start = result.isFirst ? [{ key: SINCE, json: String(this.#since), ifVersion: 0 }] : [];
    const fault = await this.#write([...start, ...result.writes]);
    if (fault === undefined) this.#isFull = false;
    else if (fault.code === 'VERSION_CONFLICT') await setTimeout(CONFLICT_MS);
    else {
      if (fault.code === 'INVALID_REQUEST') await this.#noteGap(fault);
      return false;
    }
    return true;
  }

  /** A restart would lose the uses for which there is no room, so the record no longer claims to be complete. */
  async #noteGap({ message }: Fault): Promise<void> {
    if (!this.#isFull) this.#host.logger.warn({ error: message }, 'failed to save the last uses');
    this.#isFull = true;
    await this.#write([{ key: SINCE, json: String(brokerNow()) }]);
  }

  async #write(writes: readonly DocumentWrite[]): Promise<Fault | undefined> {
    return (await this.#ask('catalog', { type: 'writeDocuments', namespace: USE_DOCUMENTS, writes })).fault;
  }

  async #ask<Answer = MonitorResults['unsavedUses']>(
    actor: string,
    message: { readonly type: string; readonly [field: string]: unknown },
  ): Promise<{ readonly type: string; readonly fault?: Fault; readonly result?: Answer }> {
    if (this.#isClosed) return { type: 'closed' };
    return this.#host.ask(this.#host.settings.node, actor, message, REQUEST_MS_MAX);
  }
}
