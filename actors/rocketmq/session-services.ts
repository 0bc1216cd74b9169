/** What a session offers to the parts that it owns. session.ts documents the methods. */
import type { ControlRequest, ReplyOf } from '../../src/requests/request.ts';
import type { PushConnection } from '../connection/push-connection.ts';
import type { Task } from '../messaging/task.ts';

export interface SessionServices {
  readonly connection: PushConnection;
  call<R extends ControlRequest>(request: R): Task<ReplyOf<R['call']>>;
  sleep(ms: number): Task;
  reserve(bytes: number): boolean;
  release(bytes: number): void;
}
