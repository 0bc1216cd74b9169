/** Exchanges raw native frames. Avoids the broker's codec, so that a change to the codec cannot cancel itself out. */
import { connect } from 'node:net';
import { decode } from '@msgpack/msgpack';

/** A request frame and the release's response, in hex. */
export interface Exchange {
  readonly call: string;
  readonly request: string;
  readonly response: string;
}

export function decodeFrame(hex: string): object {
  const frame = Buffer.from(hex, 'hex');
  const fieldsEnd = 16 + frame.readUInt32BE(12);
  return {
    header: frame.subarray(4, 12),
    fields: decode(frame.subarray(16, fieldsEnd)),
    raw: frame.subarray(fieldsEnd),
  };
}

/** Sends the requests one at a time on one connection and returns the responses. All frames are in hex. */
export async function exchangeFrames(port: number, requests: readonly string[]): Promise<string[]> {
  const socket = connect(port, '127.0.0.1');
  const chunks = socket[Symbol.asyncIterator]();
  const responses: string[] = [];
  try {
    for (const request of requests) {
      socket.write(request, 'hex');
      let frame = Buffer.alloc(0);
      while (frame.length < 4 || frame.length < 4 + frame.readUInt32BE(0)) {
        const { done, value } = await chunks.next();
        if (done) throw new Error(`the connection closed after ${responses.length} responses`);
        frame = Buffer.concat([frame, value]);
      }
      responses.push(frame.toString('hex'));
    }
    return responses;
  } finally {
    socket.destroy();
  }
}
