/**
 * The interface between actors/connection/connection.ts and a protocol. A session consumes frames and replies, and returns actions
 * for the connection to perform. It has no access to the clock or the socket.
 */
import type { Fault, Result } from '../model/faults.ts';
import type { ProduceReply, ProduceRequest, TopicKey } from '../requests/calls/produce.ts';
import type { RefusedReply, Reply, Request } from '../requests/request.ts';
import type { SessionAccess } from '../requests/session-access.ts';
import type { FrameSplitter } from './frame-assembler.ts';

/** An action for the connection, performed in order. `frame` is the number passed to {@link ProtocolSession.take}. */
export type SessionAction =
  /** Execute a request and pass its reply, with `ask`, to {@link ProtocolSession.reply}. This frees the frame's memory. */
  | { readonly type: 'ask'; readonly frame: number; readonly ask: number; readonly request: Request }
  /** Send the response and finish the frame. `views` is empty if the client expects no response. */
  | { readonly type: 'answer'; readonly frame: number; readonly views: readonly Uint8Array[] }
  /** Send a final error response and close the connection. */
  | { readonly type: 'end'; readonly frame: number; readonly fault: Fault; readonly views: readonly Uint8Array[] };

/** A decoded produce frame, which also knows how to respond. */
export interface ProduceCall {
  /** Its batches are views of the frame. Null if the frame has nothing to store. */
  readonly request: ProduceRequest<TopicKey> | null;
  /**
   * Encodes the response, which is empty if the client expects none. Its buffers may be shared with other connections,
   * so what cannot be written at once must be copied. With `fault`, the connection closes afterwards.
   */
  respond(reply: ProduceReply | RefusedReply | null): { readonly views: readonly Uint8Array[]; readonly fault?: Fault };
}

/** A frame may produce several internal requests. */
export interface ProtocolSession {
  /** Number of header bytes that {@link ProtocolSession.measure} needs. */
  readonly headBytes: number;
  /** Client id, for logs and group descriptions. */
  readonly client: string;
  /**
   * Responses keep the order of their requests. A request starts when the previous one has its response, except that
   * consecutive produce requests run concurrently.
   */
  readonly isSerial: boolean;
  /** Whether responses can carry a throttle time. */
  readonly reportsThrottle: boolean;
  /** The protocol's clients find leaders themselves, so a request for another node is rejected instead of forwarded. */
  readonly redirects?: boolean;
  /** The protocol cannot tell a client that the node is out of service, so its connection is closed instead. */
  readonly leavesOnOutage?: boolean;
  /** At a shutdown, requests that have not started get no response, and a final error says so. */
  readonly takesStopNotice?: boolean;
  /** What to send while a request is arriving slowly, if the client has asked for that. */
  progressNotice?(): readonly Uint8Array[];
  /** The protocol has no greeting, so a client may connect ahead of use unless it must log in. */
  readonly lacksGreeting?: boolean;
  /** True once the client has sent a valid request. The longer idle timeout applies from then on. */
  readonly established: boolean;
  /** Returns the size of the frame that `head` starts with, or 0 if more bytes are needed. A fault closes the connection. */
  measure(head: Uint8Array): Result<number>;
  /** Returns a splitter for an oversized frame, if the protocol can process it in parts. */
  splitter?(head: Uint8Array): FrameSplitter | null;
  /** Whether the frame is for {@link ProtocolSession.produce} instead of {@link ProtocolSession.take}. */
  isProduce(frame: Uint8Array): boolean;
  produce(frame: Uint8Array): ProduceCall;
  /**
   * Handles a complete frame, whose bytes stay valid until it is finished or its first request is issued. `counted`
   * means that a request-time quota applies: a protocol that reports throttling issues `throttle` before responding.
   */
  take(frame: Uint8Array, number: number, counted: boolean): readonly SessionAction[];
  /** Handles a reply. Its buffers stay valid until the response is written. */
  reply(frame: number, ask: number, reply: Reply | null): readonly SessionAction[];
  /** Called before the first frame, except in the simulator. */
  useAccess?(access: SessionAccess): void;
  /** The listener is at its limit: refuses the greeting, unless it comes from the CLI or the admin server. */
  admitOnlyOperators?(refusal: Fault): void;
  /** Frees caches when the connection is idle. */
  rest(): void;
  /** Encodes the final error response for a frame that {@link ProtocolSession.measure} rejected. */
  refuse(head: Uint8Array, fault: Fault): readonly Uint8Array[];
}
