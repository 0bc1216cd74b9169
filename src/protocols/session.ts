/**
 * The interface between actors/connection.ts and a protocol. A session consumes frames and replies, and returns actions
 * for the connection to perform. It has no access to the clock or the socket.
 */
import type { Fault, Result } from '../model/faults.ts';
import type { SessionAccess } from '../requests/access.ts';
import type { Reply, Request } from '../requests/request.ts';
import type { FrameSplitter } from './frame-assembler.ts';

/** An action for the connection, performed in order. `frame` is the number passed to {@link ProtocolSession.take}. */
export type SessionAction =
  /**
   * Execute a request and pass its reply, with `ask`, to {@link ProtocolSession.reply}. `last` means that the frame's
   * memory is no longer needed, except for this request's batches. It is always set for a produce.
   */
  | {
      readonly type: 'ask';
      readonly frame: number;
      readonly ask: number;
      readonly request: Request;
      readonly last: boolean;
    }
  /** Send the response and finish the frame. `views` is empty if the client expects no response. */
  | { readonly type: 'answer'; readonly frame: number; readonly views: readonly Uint8Array[] }
  /** Send a final error response and close the connection. */
  | { readonly type: 'end'; readonly frame: number; readonly fault: Fault; readonly views: readonly Uint8Array[] };

/** A frame may produce several internal requests. The protocol decides the order of responses. */
export interface ProtocolSession {
  /** Number of header bytes that {@link ProtocolSession.measure} needs. */
  readonly headBytes: number;
  /** Client id, for logs and group descriptions. */
  readonly client: string;
  /** Whether responses can carry a throttle time. */
  readonly reportsThrottle: boolean;
  /** The protocol's clients find leaders themselves, so a request for another node is rejected instead of forwarded. */
  readonly redirects?: boolean;
  /** The protocol cannot tell a client that the node is out of service, so its connection is closed instead. */
  readonly leavesOnOutage?: boolean;
  /** True once the client has sent a valid request. The longer idle timeout applies from then on. */
  readonly established: boolean;
  /** Returns the frame's size, or 0 if more bytes are needed. A fault closes the connection. */
  measure(head: Uint8Array): Result<number>;
  /** Returns a splitter for an oversized frame, if the protocol can process it in parts. */
  splitter?(head: Uint8Array): FrameSplitter | null;
  /**
   * Handles a complete frame, whose bytes stay valid until it is finished or its `last` request is issued. `counted`
   * means that a request-time quota applies: a protocol that reports throttling issues `throttle` before responding.
   */
  take(frame: Uint8Array, number: number, counted: boolean): readonly SessionAction[];
  /**
   * Handles a reply, which is null for a produce without acks. Its buffers stay valid until the response is written.
   */
  reply(frame: number, ask: number, reply: Reply | null): readonly SessionAction[];
  /** Called before the first frame, except in the simulator. */
  useAccess?(access: SessionAccess): void;
  /** Frees caches when the connection is idle. */
  rest(): void;
  /** Encodes the final error response for a frame that {@link ProtocolSession.measure} rejected. */
  refuse(head: Uint8Array, fault: Fault): readonly Uint8Array[];
}
