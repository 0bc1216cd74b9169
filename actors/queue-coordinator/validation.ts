/** Checks the values of a queue request. The protocols have already checked its shape. */
import { type Fault, fault } from '../../src/model/faults.ts';
import { WAIT_MS_MAX } from '../../src/model/limits.ts';
import { JOB_ATTEMPTS_MAX, REPORT_BYTES_MAX, REPORTS_BYTES_MAX } from '../../src/model/queues/job.ts';
import { isIntegerIn, LEASE_MS_MAX, UNACKED_MAX } from '../../src/model/queues/queue-settings.ts';
import { checkName, isInternal } from '../../src/model/topics/topic.ts';
import type { SingleQueueRequest } from '../../src/requests/calls/queues.ts';
import type { RequestOf } from '../../src/requests/request.ts';

const NAME_CHARS_MAX = 1_000;

function range(field: string, value: number | undefined, min: number, max = Number.MAX_SAFE_INTEGER): Fault | null {
  if (value === undefined || isIntegerIn(value, min, max)) return null;
  return fault('INVALID_REQUEST', `${field} must be a whole number from ${min} to ${max}, got ${value}`);
}

function checkTarget(moveTo: string | undefined): Fault | null {
  if (moveTo === undefined) return null;
  const name = checkName('topic', moveTo);
  if (!name.ok) return name.fault;
  return isInternal(moveTo) ? fault('TOPIC_INTERNAL', `topic name ${moveTo} is reserved for internal use`) : null;
}

function checkSettle({ settlements, owner, moveTo }: RequestOf<'settle'>): Fault | null {
  let messages = 0;
  let reportBytes = 0;
  for (const { first, last, delayMs, leaseId, report, stallsMax } of settlements) {
    const invalid =
      range('first', first, 0) ??
      range('last', last, first, report === undefined ? undefined : first) ??
      range('delayMs', delayMs, 0, LEASE_MS_MAX) ??
      range('stallsMax', stallsMax, 0, JOB_ATTEMPTS_MAX) ??
      range('the size of a report', report?.length, 0, REPORT_BYTES_MAX);
    reportBytes += report?.length ?? 0;
    if (invalid !== null) return invalid;
    if (leaseId === undefined && !owner)
      return fault('INVALID_REQUEST', 'a settlement needs a leaseId, or the request an owner');
    messages += last - first + 1;
  }
  return (
    range('the number of settled messages', messages, 0, UNACKED_MAX) ??
    range('the size of the reports', reportBytes, 0, REPORTS_BYTES_MAX) ??
    checkTarget(moveTo)
  );
}

export function checkQueueRequest(request: SingleQueueRequest): Fault | null {
  const name = range('the length of the queue name', request.queue.name.length, 1, NAME_CHARS_MAX);
  if (name !== null) return name;
  switch (request.call) {
    case 'acquire':
      if (request.raw && !('topic' in request.queue)) return fault('INVALID_REQUEST', 'raw needs a partition queue');
      return (
        range('messagesMax', request.messagesMax, 1) ??
        range('bytesMax', request.bytesMax, 1) ??
        range('waitMs', request.waitMs, 0, WAIT_MS_MAX) ??
        range('leaseMs', request.leaseMs, 0, LEASE_MS_MAX) ??
        range('the length of owner', request.owner?.length, 0, NAME_CHARS_MAX)
      );
    case 'settle':
      return checkSettle(request);
    case 'peekQueue':
      return range('from', request.from, 0) ?? range('messagesMax', request.messagesMax, 1, UNACKED_MAX);
    case 'removeMessages':
      return (
        range('the number of positions', request.positions.length, 0, UNACKED_MAX) ??
        range(
          'a position',
          request.positions.find((position) => !isIntegerIn(position, 0)),
          0,
        ) ??
        checkTarget(request.moveTo)
      );
    case 'changeMessage':
      return (request.id === undefined) === (request.position === undefined)
        ? fault('INVALID_REQUEST', 'changeMessage needs either an id or a position')
        : null;
    case 'findJobs':
      return request.ids.length > 0 && new Set(request.ids).size === request.ids.length
        ? null
        : fault('INVALID_REQUEST', 'ids must have at least one id, and none twice');
    case 'confirmJobs':
      return range('the number of offsets', request.offsets.length, 1);
    case 'awaitJobs':
      return range('waitMs', request.waitMs, 0, WAIT_MS_MAX);
    case 'resetQueue':
      return 'topic' in request.queue ? null : fault('INVALID_REQUEST', 'only a partition queue can be reset');
    case 'bind':
    case 'unbind':
    case 'enqueue':
      return 'topic' in request.queue || request.queue.extension !== undefined
        ? fault('INVALID_REQUEST', `${request.call} needs a native indexed queue`)
        : null;
    default:
      return null;
  }
}
