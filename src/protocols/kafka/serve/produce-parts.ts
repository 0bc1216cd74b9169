/** Handlers for the parts of a split Produce request. A batch that exceeds the frame limit is rejected. */
import { produce } from '../calls/produce.ts';
import { errors } from '../faults.ts';
import { partKeys } from '../long-produce.ts';
import { Disconnect, immediateService, type Service } from '../service.ts';
import { invalid } from '../topic-names.ts';
import { refuseAll, serveProduce } from './produce.ts';

const TOO_LONG = 'the batch exceeds the maximum frame size';

export const partServices: ReadonlyMap<number, Service> = new Map([
  [partKeys.batch, serveProduce],
  [
    partKeys.tooLong,
    immediateService(produce, ({ topicData, acks }) =>
      acks === 0 ? new Disconnect(invalid(TOO_LONG)) : refuseAll(topicData, errors.MESSAGE_TOO_LARGE, TOO_LONG),
    ),
  ],
  [partKeys.end, serveProduce],
]);
