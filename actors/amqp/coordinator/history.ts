/** The primary's logged list of its secondaries, and of the topology changes that some of them still need. */
import type { PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';
import type { Cut } from './cut.ts';
import type { Step } from './sync.ts';
import type { Change, VirtualHost } from './virtual-host.ts';

/** Part of the storage format. A change without a cut concerns no secondary. */
export type HistoryRecord =
  | (Change & { readonly cut?: Cut })
  /** Adds secondaries, and the steps that give them the present topology. */
  | { readonly type: 'widened'; readonly secondaries: readonly PartitionId[]; readonly cut: Cut }
  /** Every secondary has committed the steps up to this version. */
  | { readonly type: 'synced'; readonly version: number }
  /** These two appear only in snapshots. */
  | { readonly type: 'history'; readonly joined: readonly (readonly [PartitionId, number])[]; readonly base: number }
  | { readonly type: 'step'; readonly step: Step };

/** Heap estimate. */
const bytesOf = ({ change }: Step): number => 1_000 + ('binding' in change ? change.binding.args.length : 0);
const SYNC_BYTES_MAX = MIB;

export class History {
  readonly #host: ExtensionHost;
  readonly #vhost: VirtualHost;
  readonly #steps: Step[] = [];
  /** The version after which each secondary's steps begin. */
  readonly joined = new Map<PartitionId, number>();
  /** The version before the first step that is kept. */
  base = 0;

  constructor(host: ExtensionHost, vhost: VirtualHost) {
    this.#host = host;
    this.#vhost = vhost;
  }

  get version(): number {
    return this.base + this.#steps.length;
  }

  step(version: number): Step | undefined {
    return this.#steps[version - this.base - 1];
  }

  /** The steps after one version, up to and including another, as far as they fit one sync. */
  between(after: number, last: number): Step[] {
    const steps: Step[] = [];
    for (let bytes = 0; after + steps.length < last && bytes < SYNC_BYTES_MAX; ) {
      const step = this.step(after + steps.length + 1) as Step;
      steps.push(step);
      bytes += bytesOf(step);
    }
    return steps;
  }

  apply(record: HistoryRecord): void {
    switch (record.type) {
      case 'widened': {
        const { secondaries: only, cut } = record;
        for (const log of only) this.joined.set(log, this.version);
        for (const change of this.#vhost.snapshot()) this.#add({ version: this.version + 1, cut, change, only });
        break;
      }
      case 'synced':
        for (const step of this.#steps.splice(0, record.version - this.base)) this.#host.charge(-bytesOf(step));
        this.base = record.version;
        break;
      case 'history':
        for (const [log, version] of record.joined) this.joined.set(log, version);
        this.base = record.base;
        break;
      case 'step':
        this.#add(record.step);
        break;
      default: {
        const { cut, ...change } = record;
        this.#vhost.apply(change);
        if (cut !== undefined) this.#add({ version: this.version + 1, cut, change });
      }
    }
  }

  *snapshot(): Generator<HistoryRecord> {
    yield* this.#vhost.snapshot();
    if (this.joined.size > 0) yield { type: 'history', joined: [...this.joined], base: this.base };
    for (const step of this.#steps) yield { type: 'step', step };
  }

  #add(step: Step): void {
    this.#steps.push(step);
    this.#host.charge(bytesOf(step));
  }
}
