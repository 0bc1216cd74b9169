/**
 * The records that the primary has routed to the queues of one secondary since their last sync, and those that reached no
 * queue or were refused, which the secondary may have to confirm. It can skip all others.
 */
import { type Selection, SelectionBuilder } from '../../../src/core/delivery/selection.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import type { Cut } from './cut.ts';
import type { Environment } from './environment.ts';
import type { Source } from './sources.ts';

/** Holds only for a secondary that maps the topic in the same way. */
export interface MappedSelection extends Selection, Pick<Source, 'exchange' | 'swapsSeparators'> {}

/** Over all partitions. The secondary reads further records itself. */
const BYTES_MAX = 2 * MIB;

export class PeerSelections {
  readonly #environment: Environment;
  readonly #builders = new Map<PartitionId, { readonly epoch: number; readonly builder: SelectionBuilder }>();
  #bytes = 0;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  add(message: StoredMessage): void {
    const builder = this.#builderOf(message.log) ?? this.#begin(message.log, message.logOffset);
    const before = builder.bytes;
    builder.add(message, this.#bytes < BYTES_MAX);
    this.#bytes += builder.bytes - before;
  }

  /** @param position how far the primary has routed. */
  upTo(position: Cut): MappedSelection[] {
    const { host, sources } = this.#environment;
    return position.flatMap(([topic, offsets]) => {
      const { exchange, swapsSeparators } = sources.get(sources.tagOf(topic) as number);
      return (host.topics.get(topic)?.partitions ?? []).flatMap((log, index) => {
        const range = this.#builderOf(log)?.upTo(offsets[index] as number);
        return range === undefined || range.next <= range.first
          ? []
          : { ...range, log, epoch: host.selections.epochOf(log), exchange, swapsSeparators };
      });
    });
  }

  /** Forgets the records so far. */
  restart(position: Cut): void {
    this.#builders.clear();
    this.#bytes = 0;
    for (const [topic, offsets] of position)
      for (const [index, log] of this.#environment.host.topics.get(topic)?.partitions.entries() ?? [])
        this.#begin(log, offsets[index] as number);
  }

  /** One of an earlier epoch may have records that the log has lost. */
  #builderOf(log: PartitionId): SelectionBuilder | undefined {
    const known = this.#builders.get(log);
    return known?.epoch === this.#environment.host.selections.epochOf(log) ? known.builder : undefined;
  }

  #begin(log: PartitionId, offset: number): SelectionBuilder {
    const builder = new SelectionBuilder(offset);
    this.#builders.set(log, { epoch: this.#environment.host.selections.epochOf(log), builder });
    return builder;
  }
}
