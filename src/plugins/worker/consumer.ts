/** Delivers a partition's messages to a plugin at least once, with offsets in the group `plugin.<name>`. */
import { coordinatorAddress, type GroupRequest } from '../../../actors/coordinator/contract.ts';
import { CallboardError } from '../../client/errors.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { coordinatorOf } from '../../group/hash.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import type { ReplyOf } from '../../requests/request.ts';
import type { Broker } from '../broker.ts';
import type { Plugin } from '../index.ts';
import type { PluginActor } from './actor.ts';
import type { OpenCursor } from './tailer.ts';

const BATCH_MESSAGES_DEFAULT = 500;
const BATCH_BYTES_MAX = 4 * MIB;
/** An unchanged offset is committed again this often, so that it does not expire. */
const RECOMMIT_MS = 600_000;

type Batch = [ReceivedMessage, ...ReceivedMessage[]];

async function askCoordinator<Request extends GroupRequest & { group: string }>(
  broker: Broker,
  ask: Request,
): Promise<ReplyOf<Request['call']>> {
  const log = coordinatorOf(ask.group) as PartitionId;
  const to = coordinatorAddress(await broker.leaderOf(log), log);
  const request = { type: 'ask', client: ask.group, host: '', openedAt: Date.now(), ask } as const;
  const { reply }: { reply: ReplyOf<Request['call']> } = await broker.ask(to, request);
  return reply;
}

/** Groups messages, because a compressed read can expand to far more than fits in memory. */
export function* inBatches(messages: Iterable<ReceivedMessage>, countMax: number): Generator<Batch> {
  const batch: ReceivedMessage[] = [];
  let bytes = 0;
  for (const message of messages) {
    bytes += contentBytes(message);
    if (batch.push(message) < countMax && bytes < BATCH_BYTES_MAX) continue;
    yield batch.splice(0) as Batch;
    bytes = 0;
  }
  if (batch.length > 0) yield batch as Batch;
}

export const offsetAfter = (batch: Batch): Offset => ((batch.at(-1) as ReceivedMessage).offset + 1) as Offset;

export function consumerCursors(
  broker: Broker,
  name: string,
  consume: NonNullable<Plugin<unknown>['consume']>,
  actor: PluginActor,
): OpenCursor {
  const { from = 'begin', batchMax = BATCH_MESSAGES_DEFAULT } = consume;
  const group = `plugin.${name}`;
  return async ({ id, topic, index }, restartAt) => {
    const place = { topic: topic.id, partition: index };
    const { parts } = await askCoordinator(broker, { call: 'committed', group, places: [place] });
    let offset = restartAt ?? ((parts[0]?.offset ?? -1) as Offset);
    let committedAt = performance.now();
    const commit = async (next: Offset): Promise<void> => {
      const reply = await askCoordinator(broker, {
        call: 'commit',
        group,
        member: '',
        epoch: -1,
        offsets: [{ ...place, offset: next }],
      });
      if (reply.parts[0]?.fault) throw CallboardError.from(reply.parts[0].fault);
      offset = next;
      committedAt = performance.now();
    };
    if (offset < 0) await commit((await broker.partition<'found'>(id, { type: 'find', at: from })).offset);
    return {
      get offset() {
        return offset;
      },
      async advance(messages, next) {
        for (const batch of inBatches(messages, batchMax)) {
          const end = offsetAfter(batch);
          if (!(await actor.run((context) => consume.handle(batch, context)))) throw new Error('the handler failed');
          await commit(end);
        }
        if (next > offset || performance.now() - committedAt > RECOMMIT_MS) await commit(next);
      },
    };
  };
}
