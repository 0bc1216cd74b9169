/** A cursor is a position in each of a topic's partitions, written as `0:17,1:4`. */
import { Type } from '@sinclair/typebox';
import { invalid } from '../errors.ts';

/** A cursor of this many partitions fits in a URL. */
export const CURSOR_PARTITIONS_MAX = 256;

export const CURSOR = Type.String({
  maxLength: 24 * CURSOR_PARTITIONS_MAX,
  description: 'The cursor of a previous read.',
});

export const formatCursor = (offsets: readonly (readonly [partition: number, offset: number])[]): string =>
  offsets.map((pair) => pair.join(':')).join();

export function parseCursor(cursor: string, partitions: number): Map<number, number> {
  const pairs = cursor.split(',').map((pair) => {
    const [, partition, offset] = /^(\d{1,6}):(\d{1,15})$/.exec(pair)?.map(Number) ?? [];
    if (partition === undefined || offset === undefined)
      throw invalid('cursor', 'must be a list of partition:offset, such as 0:17,1:4');
    if (partition >= partitions)
      throw invalid('cursor', `names partition ${partition}, but the topic has ${partitions}`);
    return [partition, offset] as const;
  });
  return new Map(pairs);
}
