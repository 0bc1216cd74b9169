/** Creates the handlers of RocketMQ connections. */
import type { RocketmqOptions } from '../../src/model/rocketmq/options.ts';
import type { PushProtocol } from '../connection/push-connection.ts';
import { GrpcConnection } from './grpc/connection.ts';
import { RemotingConnection } from './remoting/connection.ts';
import { type BodyTools, Session } from './session.ts';
import { Tally } from './tally.ts';

export function rocketmqProtocol(
  dialect: 'remoting' | 'grpc',
  options: RocketmqOptions,
  tools: BodyTools,
): PushProtocol {
  const Handler = dialect === 'grpc' ? GrpcConnection : RemotingConnection;
  const tally = new Tally();
  return {
    isPulled: true,
    createHandler: (connection) => new Handler(new Session(connection, options, tools, tally)),
    lacksGreeting: true,
  };
}
