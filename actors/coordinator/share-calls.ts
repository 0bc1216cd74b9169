/** The coordinator's share group requests. */
import type { ClientInfo } from '../../src/core/group/consumer/heartbeat.ts';
import { assignmentOf, ShareGroups } from '../../src/core/group/share-groups.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { definitionOf, SHARE_DEFAULTS } from '../../src/model/queues/named-queue.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { CoordinatorState } from './parts.ts';

export class ShareCalls {
  readonly #members: ShareGroups;
  readonly #state: CoordinatorState;
  readonly #metadata: ShardMetadata;

  constructor(state: CoordinatorState, metadata: ShardMetadata) {
    this.#state = state;
    this.#members = new ShareGroups(state.groups);
    this.#metadata = metadata;
  }

  expire(now: number): void {
    this.#members.expire(now);
  }

  serve(
    ask: RequestOf<'shareHeartbeat' | 'describeShareGroup'>,
    who: ClientInfo,
    now: number,
  ): Result<ReplyOf<'shareHeartbeat' | 'describeShareGroup'>> {
    const { groups, topics } = this.#state;
    const { kind, share } = definitionOf(this.#metadata.documents, ask.group);
    this.#members.expire(now);
    if (ask.call === 'describeShareGroup')
      return kind === 'partition'
        ? ok({ call: ask.call, ...this.#members.describe(ask.group, topics) })
        : failed('UNKNOWN_GROUP', `share group ${ask.group} does not exist`);
    if (kind === 'indexed')
      return failed('UNKNOWN_GROUP', `${ask.group} is a queue with priorities or limits, not a share group`);
    if (kind === 'unused' && groups.get(ask.group) !== undefined)
      return failed('UNKNOWN_GROUP', `${ask.group} is a consumer group, not a share group`);
    const { sessionMs, heartbeatMs } = { ...SHARE_DEFAULTS, ...share };
    const member = this.#members.heartbeat(ask, who, now + sessionMs);
    if (!member.ok) return member;
    return ok({
      call: ask.call,
      epoch: member.value.epoch,
      heartbeatMs,
      assignment: assignmentOf(member.value, topics),
    });
  }
}
