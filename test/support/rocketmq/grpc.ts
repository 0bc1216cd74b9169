/** Sends single gRPC requests over plain HTTP/2, including those that a client library would refuse to send. */
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import type { ClientHttp2Session, ClientHttp2Stream, OutgoingHttpHeaders } from 'node:http2';
import { GRPC_SERVICE, type GrpcMethod } from '../../../src/model/rocketmq/options.ts';
import { decode, type Type } from '../../../src/protocols/rocketmq/grpc/protobuf.ts';
import {
  type GrpcRequest,
  type GrpcResponse,
  METHODS,
  statusOnly,
} from '../../../src/protocols/rocketmq/grpc/schema.ts';

export function signedHeaders(user: string, secret: string): Record<string, string> {
  const time = '20260101T000000Z';
  const signature = createHmac('sha1', secret).update(time).digest('hex');
  return {
    'x-mq-date-time': time,
    authorization: `MQv2-HMAC-SHA1 Credential=${user}, SignedHeaders=x-mq-date-time, Signature=${signature}`,
  };
}

const openStream = (session: ClientHttp2Session, method: string, headers: OutgoingHttpHeaders): ClientHttp2Stream =>
  session.request({
    ':method': 'POST',
    ':path': `/${GRPC_SERVICE}/${method}`,
    'content-type': 'application/grpc',
    te: 'trailers',
    ...headers,
  });

function prefixed(message: Uint8Array, isCompressed = false): Buffer {
  const prefix = Buffer.of(Number(isCompressed), 0, 0, 0, 0);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** A call that streams in both directions. */
export class GrpcCall<M extends GrpcMethod> {
  readonly responses: GrpcResponse<M>[] = [];
  readonly #stream: ClientHttp2Stream;
  readonly #requestType: Type<GrpcRequest<M>>;

  constructor(session: ClientHttp2Session, method: M, headers: Record<string, string> = {}) {
    const [requestType, responseType] = METHODS[method] as unknown as [Type<GrpcRequest<M>>, Type<GrpcResponse<M>>];
    this.#requestType = requestType;
    this.#stream = openStream(session, method, headers);
    let input = Buffer.alloc(0);
    this.#stream.on('data', (chunk: Buffer) => {
      input = Buffer.concat([input, chunk]);
      while (input.length >= 5 && input.length >= 5 + input.readUInt32BE(1)) {
        const end = 5 + input.readUInt32BE(1);
        this.responses.push(decode(responseType, input.subarray(5, end)));
        input = input.subarray(end);
      }
    });
  }

  write(request: GrpcRequest<M>): void {
    this.#stream.write(prefixed(this.#requestType.write(request)));
  }

  /** Waits until the broker ends the call. */
  async all(): Promise<GrpcResponse<M>[]> {
    await once(this.#stream.end(), 'close');
    return this.responses;
  }
}

/** Returns RocketMQ's status code, or that of gRPC if there is no response message. */
export async function grpcStatus(
  session: ClientHttp2Session,
  method: string,
  message: Uint8Array,
  headers: OutgoingHttpHeaders = {},
): Promise<number> {
  const stream = openStream(session, method, headers);
  stream.end(prefixed(message, 'grpc-encoding' in headers));
  const [response] = await once(stream, 'response');
  const body = Buffer.concat(await stream.toArray());
  return body.length === 0
    ? Number(response['grpc-status'])
    : (decode(statusOnly, body.subarray(5, 5 + body.readUInt32BE(1))).status?.code ?? 0);
}
