/** The actor through which async code on the main thread sends a request to any actor. See `System.ask`. */
import { fault } from '../src/model/faults.ts';
import type { Actor, Address, Context, Down, Kind, Message, Timer } from './actor.ts';
import { onNode } from './address.ts';

export const BRIDGE = 'bridge';

/** Built on the bridge's own thread, so it may hold a callback. */
export interface BridgeCall {
  readonly type: 'bridgeCall';
  readonly to: Address;
  readonly message: Message;
  readonly timeoutMs: number;
  readonly done: (response: Message) => void;
}

type Response = Message & { readonly request?: number };

export const refusal = (request: number, ...reason: Parameters<typeof fault>): Response =>
  ({ type: 'refused', request, fault: fault(...reason) }) as Response;

function makeBridge(context: Context<Response>): Actor<Response> {
  const calls = new Map<number, { readonly name: string; readonly timer: Timer; readonly done: BridgeCall['done'] }>();
  let requests = 0;
  const finish = ({ arenaRef, ...response }: Response): void => {
    const call = calls.get(response.request ?? 0);
    calls.delete(response.request ?? 0);
    call?.timer.cancel();
    call?.done(response.bytes ? { ...response, bytes: new Uint8Array(response.bytes) } : response);
    arenaRef?.release();
  };
  const start = ({ to, message, timeoutMs, done }: BridgeCall): void => {
    const target: Address<Response> = onNode(context.node, to);
    const { name } = target;
    const request = ++requests;
    const timer = context.after(timeoutMs, refusal(request, 'TIMED_OUT', `${name} did not respond in time`));
    calls.set(request, { name, timer, done });
    context.watch(target);
    if (context.send(target, { ...message, request }) === 'full')
      finish(refusal(request, 'OVERLOADED', `the mailbox of ${name} is full`));
  };
  const failCalls = (matches: (name: string) => boolean, reason: string): void => {
    for (const [request, { name }] of calls)
      if (matches(name)) finish(refusal(request, 'UNAVAILABLE', `${name}: ${reason}`));
  };
  return {
    receive(message) {
      if (message.type === 'bridgeCall') start(message as BridgeCall);
      else if (message.type === 'down')
        failCalls((name) => name === (message as Down).address.name, (message as Down).reason);
      else finish(message);
    },
    stopped: () => failCalls(() => true, 'the node is stopping'),
  };
}

export const bridge: Kind = {
  make: makeBridge,
  supervision: { directive: 'restart', crashesMax: 5, windowMs: 60_000, backoffMs: [20, 2_000] },
  place: () => 0,
  begins: 'demand',
  mailboxMax: 4_096,
};
