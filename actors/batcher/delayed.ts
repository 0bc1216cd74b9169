/** Hands a published message with `deliverAt` to its scheduler. */

import type { Crc32c } from '../../src/base/crc.ts';
import { FreeSpace } from '../../src/core/log/free-space.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { NewMessage, PublishOutcome } from '../../src/model/message.ts';
import { formatHandle, type ScheduleHandle } from '../../src/model/queues/schedule.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import { type BrokerClient, RETRY_MS } from '../delivery/broker-client.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { type SchedulerRequest, type SchedulerResponse, schedulerAddress, schedulerOf } from '../scheduler/contract.ts';
import { freshUuid } from '../uuid.ts';

/** @param deadline retries end at this monotonic time. */
export function publishDelayed(
  client: BrokerClient,
  crc32c: Crc32c,
  message: NewMessage & Required<Pick<NewMessage, 'partition' | 'timestamp' | 'deliverAt'>>,
  deadline: number,
  then: (outcome: PublishOutcome) => void,
): void {
  const { topic, partition, deliverAt, delegation, delayMsAllowed } = message;
  const builder = new BatchBuilder(0);
  builder.add(message.timestamp, message.key, message.value, message.headers);
  const ask: RequestOf<'schedule'> = {
    call: 'schedule',
    topic,
    partition,
    batch: builder.finish(crc32c),
    times: [Math.ceil(deliverAt)],
    ...(!message.isDate && { delayedAt: client.context.now() }),
    token: message.token ?? freshUuid(client.context.random),
    ...(delayMsAllowed && { delayMsAllowed }),
    ...(delegation && { delegation }),
  };
  const isTemporary = ({ code, retryable }: Fault): boolean =>
    code === 'DISK_FULL' ? FreeSpace.of(client.metadata).mayFindRoom(schedulerOf(ask)) : retryable;
  const attempt = (): void =>
    client.ask<SchedulerRequest, SchedulerResponse>(
      leaderAddress(client.metadata, schedulerOf(ask), schedulerAddress),
      { type: 'scheduling', ask },
      (response) => {
        if (response.type !== 'refused')
          then({ handle: formatHandle((response.reply as ReplyOf<'schedule'>).handles[0] as ScheduleHandle) });
        else if (isTemporary(response.fault) && client.context.monotonic() < deadline) client.after(RETRY_MS, attempt);
        else then({ fault: response.fault });
      },
    );
  attempt();
}
