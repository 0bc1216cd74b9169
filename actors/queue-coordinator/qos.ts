/** Tells the QoS 1 and 2 messages in the queue of an MQTT session from those with QoS 0, whose loss raises no alert. */
import type { IndexEntry } from '../../src/core/delivery/index/entry.ts';
import { Page, type Piece } from '../../src/core/delivery/index/page.ts';
import { tagQos } from '../../src/protocols/mqtt/delivery-tag.ts';

export const isAboveQos0 = ({ tag }: IndexEntry): boolean => tagQos(tag) > 0;

/** A spilled page is not read, so all its messages count. */
export function countAboveQos0(entries: IndexEntry | Piece): number {
  if (entries instanceof Page) return entries.length;
  return 'length' in entries ? entries.entries().filter(isAboveQos0).length : Number(isAboveQos0(entries));
}
