/**
 * Keeps the totals of apps up to date. It takes the traffic that this node's shards have counted, and adds it to the
 * metadata in batches. Until a batch is there, it is in a file, so that it outlasts a crash, and a stop without a quorum.
 * The metadata notes the batches that it has, so neither a retry nor an old file counts one twice.
 */
import { randomBytes } from 'node:crypto';
import { constants, existsSync, readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { setTimeout } from 'node:timers/promises';
import { crc32 } from 'node:zlib';
import type { WriteFence } from '../../runtime/disk/write-fence.ts';
import { brokerNow } from '../../runtime/platform/broker-now.ts';
import { type AdminHost, Broker } from '../admin/broker.ts';
import { readTotals, recordStoredBytes } from '../admin/monitoring/apps.ts';
import { checkedText, readChecked } from '../base/checked-text.ts';
import { addTraffic, dayOf, TOTALS_DOCUMENTS, type Traffic, type TrafficBatch } from '../model/activity/app-totals.ts';

/** A crash loses the traffic of this time. A node without traffic asks its shards once a second. */
const TAKE_MS = 200;
const SAVE_MS = 5_000;

export class TotalsSaver {
  readonly #broker: Broker;
  readonly #path: string;
  readonly #fence: WriteFence;
  readonly #run = randomBytes(6).toString('base64url');
  /** Not known to be in the metadata, oldest first. */
  readonly #batches: TrafficBatch[];
  /** The batch that still takes traffic. A batch must not change after the first attempt to save it. */
  #open: TrafficBatch | undefined;
  #sequence = 0;
  #fileChars: number;
  #writing = Promise.resolve();

  constructor(host: AdminHost, path: string, fence: WriteFence, signal: AbortSignal) {
    this.#broker = new Broker(host);
    this.#path = path;
    this.#fence = fence;
    const text = existsSync(path) ? readFileSync(path, 'utf8') : '';
    const { value, wrong } = readChecked(`${text.trimEnd()}\n`, crc32);
    this.#batches = wrong === null ? (value.batches as TrafficBatch[]) : [];
    this.#fileChars = text.length;
    void this.#repeat(signal, async () => ((await this.take()) ? TAKE_MS : 1_000));
    void this.#repeat(signal, () => this.save().then(() => SAVE_MS));
    void this.#repeat(signal, async () => (host.isController() ? recordStoredBytes(this.#broker) : SAVE_MS));
  }

  /** Moves the shards' traffic to the file, and returns whether there was any. A shard that is down is skipped. */
  async take({ flush = false } = {}): Promise<boolean> {
    const request = { type: 'monitor', query: { kind: 'takeAppTraffic' } };
    const traffic: Traffic = {};
    for (let shard = 0; shard < this.#broker.settings.shards; shard++) {
      const response = await this.#broker.ask<{ result: Traffic }>(`monitor/${shard}`, request).catch(() => null);
      addTraffic(traffic, response?.result ?? {});
    }
    const hasTraffic = Object.keys(traffic).length > 0;
    if (hasTraffic) addTraffic(this.#openBatch().traffic, traffic);
    // After a failure, as on a full disk, the batches still reach the metadata.
    if (hasTraffic || flush) this.#writing = this.#writing.then(() => this.#writeFile(flush)).catch(() => undefined);
    return this.#writing.then(() => hasTraffic);
  }

  /** `step` returns the pause before its next call. A random pause separates the nodes whose writes have conflicted. */
  async #repeat(signal: AbortSignal, step: () => Promise<number>): Promise<void> {
    const retry = (error: Error & { retryable?: boolean; code?: string }): number => {
      if (error.retryable || error.code === 'VERSION_CONFLICT') return Math.random() * 1_000;
      this.#broker.host.logger.warn({ error: String(error) }, 'failed to save the totals of apps; retrying');
      return 30_000;
    };
    while (!signal.aborted) await setTimeout(await step().catch(retry), undefined, { ref: false });
  }

  #openBatch(): TrafficBatch {
    const day = dayOf(brokerNow());
    if (this.#open?.day === day) return this.#open;
    this.#open = { run: this.#run, sequence: ++this.#sequence, day, traffic: {} };
    this.#batches.push(this.#open);
    return this.#open;
  }

  async save(): Promise<void> {
    await this.take();
    for (const batch of [...this.#batches]) {
      if (batch === this.#open) this.#open = undefined;
      const writes = (await readTotals(this.#broker)).trafficWrites(batch);
      if (writes.length > 0) await this.#broker.writeDocuments(TOTALS_DOCUMENTS, writes);
      if (this.#batches[0] === batch) this.#batches.shift();
    }
  }

  /** Overwrites the file in place, because file systems flush a file that is truncated or renamed over another. */
  async #writeFile(flush: boolean): Promise<void> {
    if (this.#fence.state !== 'valid' || this.#batches.length === 0) return;
    const text = checkedText({ batches: this.#batches }, crc32).padEnd(this.#fileChars);
    this.#fileChars = text.length;
    await writeFile(this.#path, text, { flag: constants.O_WRONLY | constants.O_CREAT, mode: 0o640, flush });
  }
}
