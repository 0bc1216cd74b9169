/** The JSON that the call `restore` carries for consumers. Only the broker reads it. */
import { isJson } from '../../base/json.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../model/limits.ts';
import { COPIED_LOGS } from '../../model/mirror/state.ts';
import type {
  RestoredDocument,
  RestoredOffsets,
  RestoredQueue,
  RestoredState,
} from '../../model/operations/restored-topics.ts';
import { anyString, flag, integer, list, natural, optional, type Shape, struct, text } from './shape.ts';

const all = <T>(item: Shape<T>): Shape<readonly T[]> => list(item, 100_000);

const json: Shape<string> = {
  read: (value, context) => (typeof value === 'string' && isJson(value) ? value : context.refuse('not JSON')),
};
const documents = all(struct<RestoredDocument>({ key: anyString, json }));

export const restoredOffsets = all(
  struct<RestoredOffsets>({
    group: text(1, 32_767),
    offsets: all(
      struct<RestoredOffsets['offsets'][number]>({
        topic: natural(),
        partition: natural(),
        offset: integer(-1, Number.MAX_SAFE_INTEGER),
        metadata: anyString,
        begin: optional(natural()),
      }),
    ),
    rewinds: optional(flag),
  }),
);

export const restoredQueue = struct<RestoredQueue>({
  name: anyString,
  isIndexed: flag,
  topics: all(anyString),
  isOptional: flag,
});

export const restoredState = struct<RestoredState>({
  topics: all(natural()),
  staying: all(
    struct<RestoredState['staying'][number]>({
      local: natural(),
      topic: natural(),
      partitions: list(natural(), PARTITIONS_PER_TOPIC_MAX),
    }),
  ),
  queues: all(anyString),
  wholeQueues: all(anyString),
  mapped: optional(all(natural())),
  logs: all(
    struct<RestoredState['logs'][number]>({
      log: integer(COPIED_LOGS[0] as number, COPIED_LOGS.at(-1) as number),
      begin: natural(),
      end: natural(),
    }),
  ),
  markers: all(anyString),
  definitions: documents,
  pluginStates: all(struct<RestoredState['pluginStates'][number]>({ plugin: text(1, 255), documents })),
  isForeign: flag,
});
