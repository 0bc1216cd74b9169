/** Sends single gRPC requests over plain HTTP/2, including those that a client library would refuse to send. */
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import type { ClientHttp2Session } from 'node:http2';
import { GRPC_SERVICE } from '../../../src/model/rocketmq.ts';
import { decode } from '../../../src/protocols/rocketmq/grpc/protobuf.ts';
import { statusOnly } from '../../../src/protocols/rocketmq/grpc/schema.ts';

export function signedHeaders(user: string, secret: string): Record<string, string> {
  const time = '20260101T000000Z';
  const signature = createHmac('sha1', secret).update(time).digest('hex');
  return {
    'x-mq-date-time': time,
    authorization: `MQv2-HMAC-SHA1 Credential=${user}, SignedHeaders=x-mq-date-time, Signature=${signature}`,
  };
}

/** Returns RocketMQ's status code, or that of gRPC if there is no response message. */
export async function grpcStatus(
  session: ClientHttp2Session,
  method: string,
  message: Uint8Array,
  headers: Record<string, string> = {},
): Promise<number> {
  const stream = session.request({
    ':method': 'POST',
    ':path': `/${GRPC_SERVICE}/${method}`,
    'content-type': 'application/grpc',
    te: 'trailers',
    ...headers,
  });
  const prefix = Buffer.of(Number('grpc-encoding' in headers), 0, 0, 0, 0);
  prefix.writeUInt32BE(message.length, 1);
  stream.end(Buffer.concat([prefix, message]));
  const [response] = await once(stream, 'response');
  const body = Buffer.concat(await stream.toArray());
  return body.length === 0
    ? Number(response['grpc-status'])
    : (decode(statusOnly, body.subarray(5, 5 + body.readUInt32BE(1))).status?.code ?? 0);
}
