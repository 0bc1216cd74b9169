/** The parts of a split Produce request. The last one has the response. A batch that exceeds the frame limit is rejected. */
import type { ProduceCall } from '../../session.ts';
import type { ProduceRequest } from '../calls/produce.ts';
import type { Head } from '../codec/frame.ts';
import { errors } from '../faults.ts';
import { partKeys, type SplitProduceResponse } from '../long-produce.ts';
import { Disconnect, type Peer } from '../service.ts';
import { invalid } from '../topic-names.ts';
import { encodeProduceResponse, KafkaProduceCall, type ProduceOutcome, refuseAll } from './produce.ts';

const TOO_LONG = 'the batch exceeds the maximum frame size';

const tooLong = ({ topicData, acks }: ProduceRequest): ProduceOutcome =>
  acks === 0 ? new Disconnect(invalid(TOO_LONG)) : refuseAll(topicData, errors.MESSAGE_TOO_LARGE, TOO_LONG);

/** @param response collects the outcomes of all parts of the request. */
export function producePart(
  head: Head,
  decoded: ProduceRequest,
  peer: Peer,
  response: SplitProduceResponse,
): ProduceCall {
  const call = head.key === partKeys.tooLong ? null : new KafkaProduceCall(head, decoded, peer);
  return {
    request: call?.request ?? null,
    respond(reply) {
      const outcome = call === null ? tooLong(decoded) : call.outcome(reply ?? { call: 'produce', parts: [] });
      if (outcome === null || outcome instanceof Disconnect) return encodeProduceResponse(head, outcome);
      response.add(outcome);
      return encodeProduceResponse(head, head.key === partKeys.end ? response.whole : null);
    },
  };
}
