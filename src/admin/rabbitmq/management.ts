/** Manages the contents of virtual hosts through a client, with that client's rights. */

import { chunks } from '../../base/collections.ts';
import type { Access } from '../../client/access.ts';
import type { Client } from '../../client/client.ts';
import type { CallOptions } from '../../client/network/call.ts';
import type { DestructiveOptions } from '../../client/operation.ts';
import {
  type AmqpChange,
  CHANGES_MAX,
  type ChangeOutcome,
  type GotMessage,
  type ManagementAction,
  REPORT_ROWS_MAX,
  type Refused,
  type Report,
  type ReportRows,
  type VhostListing,
} from '../../model/amqp/management.ts';
import type { Impact } from '../../model/operations/impact.ts';
import type { RequestOf } from '../../requests/request.ts';
import { ManagementError, missing, unlessRefused } from './errors.ts';

type Fields<Name> = Omit<Extract<ManagementAction, { action: Name }>, 'action'>;

/** A written document reaches this node's shards within milliseconds, unless the node has lost its cluster. */
const VISIBLE_POLLS_MAX = 100;
const VISIBLE_POLL_MS = 20;

const pause = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, VISIBLE_POLL_MS));
const isMissing = (error: unknown): boolean => error instanceof ManagementError && error.status === 404;

export class Management {
  readonly client: Client;
  readonly access: Access;
  readonly options: CallOptions;

  /** For lists across virtual hosts, of which one may be deleted meanwhile. */
  skipsMissing = false;

  constructor(client: Client, options: CallOptions = {}) {
    this.client = client;
    this.access = client.access();
    this.options = options;
  }

  listing(): Promise<VhostListing> {
    return this.#call('vhosts', '', null);
  }

  /** Null deletes the document. Resolves once a listing shows the change. */
  async write(key: string, value: object | null): Promise<void> {
    const read = async (): Promise<string> => JSON.stringify((await this.listing()).documents[key] ?? null);
    await this.#call('write', key, value);
    for (let polls = 0; polls < VISIBLE_POLLS_MAX && (await read()) !== JSON.stringify(value); polls++) await pause();
  }

  /** Returns all rows that the user may see, or with `names` those of these queues or exchanges. */
  async rows<Kind extends keyof ReportRows>(
    vhost: string,
    kind: Kind,
    names?: readonly string[],
  ): Promise<ReportRows[Kind][]> {
    const rows: ReportRows[Kind][] = [];
    for (const some of names === undefined ? [null] : chunks(names, REPORT_ROWS_MAX))
      for (let offset = 0, total = 1; offset < total; ) {
        const page = await this.#call<Report<ReportRows[Kind]>>('report', vhost, { kind, names: some, offset }).catch(
          (error) => {
            if (this.skipsMissing && isMissing(error)) return { items: [], total: 0 };
            throw error;
          },
        );
        rows.push(...page.items);
        offset += kind === 'queues' || page.items.length === 0 ? REPORT_ROWS_MAX : page.items.length;
        total = page.total;
      }
    return rows;
  }

  /** @throws ManagementError if it does not exist, or if the user may not see it. */
  async row<Kind extends 'queues' | 'exchanges'>(vhost: string, kind: Kind, name: string): Promise<ReportRows[Kind]> {
    const [row] = await this.rows(vhost, kind, [name]);
    if (row === undefined) throw missing(`${kind.slice(0, -1)} '${name}' in vhost '${vhost}'`);
    return row;
  }

  /** One change that is refused does not stop the others. */
  async changeAll(vhost: string, changes: readonly AmqpChange[]): Promise<ChangeOutcome[]> {
    const outcomes: ChangeOutcome[] = [];
    for (const some of chunks(changes, CHANGES_MAX))
      outcomes.push(...(await this.#call<ChangeOutcome[]>('change', vhost, { changes: some })));
    return outcomes;
  }

  async change(vhost: string, change: AmqpChange): Promise<Exclude<ChangeOutcome, Refused>> {
    return unlessRefused((await this.changeAll(vhost, [change]))[0] as ChangeOutcome);
  }

  /** Purges or deletes a queue, or deletes an exchange, and returns the impact. */
  async remove(
    vhost: string,
    name: string,
    change: 'purge' | 'deleteQueue' | 'deleteExchange',
    options: DestructiveOptions,
  ): Promise<Impact> {
    const json = JSON.stringify({ changes: [{ change, name, ifUnused: false, ifEmpty: false }] });
    const reply = await this.client.operate({ call: 'amqp', action: 'change', name: vhost, json }, options);
    const [outcome] = unlessRefused<ChangeOutcome[]>(JSON.parse(reply.json));
    if (unlessRefused(outcome as ChangeOutcome).existed) return reply.impact;
    throw missing(`${change === 'deleteExchange' ? 'exchange' : 'queue'} '${name}' in vhost '${vhost}'`);
  }

  /** Returns whether a queue has taken the message. */
  publish(vhost: string, message: Fields<'publish'>): Promise<boolean> {
    return this.#call('publish', vhost, message);
  }

  get(vhost: string, request: Fields<'get'>): Promise<GotMessage[]> {
    return this.#call('get', vhost, request);
  }

  /** Creates the virtual host's topic, so that no other client can take its name. */
  async start(vhost: string): Promise<void> {
    for (let polls = 0; ; polls++)
      try {
        return void (await this.#call('change', vhost, { changes: [] }));
      } catch (error) {
        // Its coordinator may be on a node that learns of it later.
        if (!isMissing(error) || polls >= VISIBLE_POLLS_MAX) throw error;
        await pause();
      }
  }

  async clear(vhost: string): Promise<void> {
    await this.#call('clear', vhost, {});
  }

  async #call<T>(action: RequestOf<'amqp'>['action'], name: string, value: unknown): Promise<T> {
    const { json } = await this.client.call({ call: 'amqp', action, name, json: JSON.stringify(value) }, this.options);
    return unlessRefused<T>(JSON.parse(json));
  }
}
