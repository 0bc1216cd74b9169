/** How an MQTT connection asks queue coordinators and its shard's relay. */
import type { Context } from '../../runtime/actor.ts';
import { type Fault, ok, type Result } from '../../src/model/faults.ts';
import type { NewMessage } from '../../src/model/message.ts';
import type { PushConnection } from '../connection/push-connection.ts';
import { MOVE_RETRY_MS } from '../queue-coordinator/contract.ts';
import { MQTT_EXTENSION, type RelayRequest, type RelayResponse, relayAddress } from './contract.ts';

/** How long a connection waits for a failover. */
export const PATIENCE_MS = 30_000;
const RETRY_MS = 200;

/** Runs even if the socket has closed, because the connection may have work to finish. */
export function retryLater(context: Context, run: () => void, after?: Fault): void {
  context.after(after?.moved ? MOVE_RETRY_MS : RETRY_MS, run);
}

/** Sends a command to the coordinator of a scope. */
export function ask<T>(link: PushConnection, scope: string, command: object, done: (result: Result<T>) => void): void {
  link.request({ call: 'queueCommand', extension: MQTT_EXTENSION, scope, command }, (reply) => {
    if (reply?.call === 'queueCommand') done(ok(reply.result as T));
    else if (reply?.call === 'refused') done({ ok: false, fault: reply.fault });
  });
}

/** Like {@link ask} for a command that may be repeated, but waits out a failover. Each attempt rebuilds it. */
export function askPatiently<T>(
  link: PushConnection,
  scope: string,
  command: () => object,
  done: (result: Result<T>) => void,
): void {
  const until = link.context.monotonic() + PATIENCE_MS;
  const answered = (result: Result<T>): void => {
    if (result.ok || !result.fault.retryable || link.context.monotonic() >= until) done(result);
    else retryLater(link.context, () => ask(link, scope, command(), answered), result.fault);
  };
  ask(link, scope, command(), answered);
}

/** A failure loses the messages, which QoS 0 allows. */
export function relay(
  link: PushConnection,
  messages: readonly NewMessage[],
  followsLog: boolean,
  done: () => void,
): void {
  const { context } = link;
  context.ask<RelayRequest, RelayResponse>(
    relayAddress(context.node, context.shard),
    { type: 'mqttRelay', messages, followsLog },
    done,
    context.monotonic() + PATIENCE_MS,
  );
}
