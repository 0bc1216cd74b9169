/**
 * The gRPC transport presents the calls of one HTTP/2 connection to its actor as a stream of frames:
 * `frame size u32 | call number u32 | event u8 | payload`. These frames never leave the process.
 */
export const CALL_HEADER_BYTES = 9;

/** `open` carries a {@link CallOpening} as JSON. `end` closes the sender's side. `cancel` comes only from the transport. */
export const CALL_EVENT = { open: 0, message: 1, end: 2, cancel: 3 } as const;

export interface CallOpening {
  readonly method: string;
  readonly metadata: Readonly<Record<string, string | undefined>>;
}

export function encodeCallFrame(call: number, event: number, payload?: Uint8Array): Uint8Array {
  const frame = Buffer.allocUnsafe(CALL_HEADER_BYTES + (payload?.length ?? 0));
  frame.writeUInt32BE(frame.length, 0);
  frame.writeUInt32BE(call, 4);
  frame[8] = event;
  if (payload !== undefined) frame.set(payload, CALL_HEADER_BYTES);
  return frame;
}

export const decodeCallFrame = (frame: Buffer) => ({
  call: frame.readUInt32BE(4),
  event: frame.readUInt8(8),
  payload: frame.subarray(CALL_HEADER_BYTES),
});
