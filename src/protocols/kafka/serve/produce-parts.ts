/** The parts of a split Produce request. The last one has the response. A batch that exceeds the frame limit is rejected. */
import type { ProduceCall } from '../../session.ts';
import { errors } from '../faults.ts';
import { partKeys, type SplitProduceResponse } from '../long-produce.ts';
import type { ProduceFrame } from '../produce-codec.ts';
import { Disconnect, type Peer } from '../service.ts';
import { invalid } from '../topic-names.ts';
import { encodeProduceResponse, KafkaProduceCall, type ProduceOutcome, refuseAll } from './produce.ts';

const TOO_LONG = 'the batch exceeds the maximum frame size';

const tooLong = (frame: ProduceFrame): ProduceOutcome =>
  frame.acks === 0 ? new Disconnect(invalid(TOO_LONG)) : refuseAll(frame, errors.MESSAGE_TOO_LARGE, TOO_LONG);

/** @param response collects the outcomes of all parts of the request. */
export function producePart(frame: ProduceFrame, peer: Peer, response: SplitProduceResponse): ProduceCall {
  const call = frame.key === partKeys.tooLong ? null : new KafkaProduceCall(frame, peer);
  return {
    request: call?.request ?? null,
    respond(reply) {
      const outcome = call === null ? tooLong(frame) : call.outcome(reply ?? { call: 'produce', parts: [] });
      if (outcome === null || outcome instanceof Disconnect) return encodeProduceResponse(frame, outcome);
      response.add(outcome);
      return encodeProduceResponse(frame, frame.key === partKeys.end ? response.whole : null);
    },
  };
}
