/**
 * The frame format of remote links. All fields are little-endian.
 *
 *     0 version u8 | 1 type u8 | 2 channel u8 | 3 probe u8 | 4 source node u32 | 8 source shard u16 | 10 echo u8 | 11 unused
 *     16 source session f64 | 24 target session f64 | 32 stream position f64 | 40 acknowledged position f64
 *
 * Positions count the payload bytes of a session. A handshake frame's payload is a JSON {@link Hello}.
 * A data frame with a new probe number is acknowledged at once, with that number as the echo.
 */
import type { Channel } from './peer-transport.ts';

const VERSION = 1;
export const FRAME_HEADER_BYTES = 48;
const HELLO_BYTES_MAX = 2_048;
const SHARDS_MAX = 1_024;
/** Release 0.6.0 reads these in a hello. */
const CAPABILITIES = { linksRest: true, echoes: true };

/**
 * `hello` asks for a `welcome`. A `data` frame without payload is a heartbeat. A link that rests responds to it with
 * `resting`, which is a heartbeat that gets no response. A `refusal` returns a hello to its sender, with the reason.
 */
const TYPES = ['data', 'hello', 'welcome', 'resting', 'refusal'] as const;
const CHANNELS = ['data', 'control'] as const;

export interface FrameHeader {
  readonly type: (typeof TYPES)[number];
  readonly channel: Channel;
  readonly node: number;
  readonly shard: number;
  readonly sourceSession: number;
  readonly targetSession: number;
  readonly position: number;
  readonly acknowledged: number;
  readonly probe?: number;
  readonly echo?: number;
}

export interface Hello {
  readonly name: string;
  readonly shards: number;
  /** Empty while the node belongs to no cluster. */
  readonly cluster: string;
  /** Digest of `cluster.token`. */
  readonly credential: string;
  /** The sender's feature level. Releases up to 0.6.0 send none. */
  readonly level?: number | undefined;
  /** Tells two processes with the same name apart. */
  readonly instance: number;
  /** The receiver is a member of the sender's cluster. */
  readonly claims: boolean;
  /** Only in a `refusal`, whose `name` is that of the refusing node. */
  readonly reason?: string;
}

export function writeFrameHeader(frame: Buffer, header: FrameHeader): Buffer {
  frame.fill(0, 0, 16);
  frame[0] = VERSION;
  frame[1] = TYPES.indexOf(header.type);
  frame[2] = CHANNELS.indexOf(header.channel);
  frame[3] = header.probe ?? 0;
  frame[10] = header.echo ?? 0;
  frame.writeUInt32LE(header.node, 4);
  frame.writeUInt16LE(header.shard, 8);
  frame.writeDoubleLE(header.sourceSession, 16);
  frame.writeDoubleLE(header.targetSession, 24);
  frame.writeDoubleLE(header.position, 32);
  frame.writeDoubleLE(header.acknowledged, 40);
  return frame;
}

/** Returns null if the bytes are not a frame of this version. */
export function readFrameHeader(frame: Uint8Array): FrameHeader | null {
  if (frame.length < FRAME_HEADER_BYTES || frame[0] !== VERSION) return null;
  const view = new DataView(frame.buffer, frame.byteOffset, FRAME_HEADER_BYTES);
  const type = TYPES[view.getUint8(1)];
  const channel = CHANNELS[view.getUint8(2)];
  if (type === undefined || channel === undefined) return null;
  return {
    type,
    channel,
    node: view.getUint32(4, true),
    shard: view.getUint16(8, true),
    sourceSession: view.getFloat64(16, true),
    targetSession: view.getFloat64(24, true),
    position: view.getFloat64(32, true),
    acknowledged: view.getFloat64(40, true),
    probe: view.getUint8(3),
    echo: view.getUint8(10),
  };
}

export function handshakeFrame(header: Omit<FrameHeader, 'position' | 'acknowledged'>, hello: Hello): Buffer {
  const payload = Buffer.from(JSON.stringify({ ...hello, ...CAPABILITIES }));
  const frame = Buffer.concat([Buffer.alloc(FRAME_HEADER_BYTES), payload]);
  return writeFrameHeader(frame, { ...header, position: 0, acknowledged: 0 });
}

/** Returns null for a malformed payload. */
export function readHello(payload: Uint8Array): Hello | null {
  if (payload.length > HELLO_BYTES_MAX) return null;
  try {
    const fields = JSON.parse(Buffer.from(payload).toString());
    const { name, shards, cluster, credential, level, instance = -1, claims, reason = '' } = fields;
    const hasText = [name, cluster, credential, reason].every((field) => typeof field === 'string');
    const hasShards = Number.isInteger(shards) && shards >= 1 && shards <= SHARDS_MAX;
    const hasNumbers = typeof instance === 'number' && (level === undefined || Number.isInteger(level));
    if (!hasText || !hasShards || !hasNumbers) return null;
    return { name, shards, cluster, credential, level, instance, claims: claims === true, reason };
  } catch {
    return null;
  }
}
