/** Remoting frames: `length i32 | header type u8 | header length u24 | header | body`. A header is JSON or binary. */

import { readUint32 } from '../../base/bytes.ts';
import { ENVELOPE_BYTES } from '../../model/rocketmq/options.ts';
import { totalLength } from '../../records/payload.ts';
import { invalid } from './errors.ts';
import { Fields } from './fields.ts';
import { Reader } from './reader.ts';

export const PREFIX_BYTES = 8;
export const FLAG = { response: 1, oneWay: 2 } as const;
/** RocketMQ 5.0.0 in the numbering of MQVersion. Clients refuse SQL92 filters if the broker seems older than 4.1. */
export const VERSION = 413;
const JSON_HEADER = 0;
const BINARY_HEADER = 1;

export interface Envelope {
  readonly opaque: number;
  readonly flag: number;
  readonly binary: boolean;
}

export interface Command extends Envelope {
  readonly code: number;
  readonly version: number;
  readonly language: string;
  readonly remark: string;
  readonly fields: Fields;
  readonly body: Buffer;
}

/** A response, or a request to the client. */
export interface Outgoing {
  /** Defaults to 0, success. */
  readonly code?: number;
  readonly remark?: string;
  readonly fields?: Readonly<Record<string, string | number | boolean>>;
  readonly body?: Uint8Array | readonly Uint8Array[];
}

const LANGUAGES = 'JAVA CPP DOTNET PYTHON DELPHI ERLANG RUBY OTHER HTTP GO PHP OMS RUST'.split(' ');

export const languageOf = (name: string): string => (LANGUAGES.includes(name) ? name : 'OTHER');

/** Checks the first {@link PREFIX_BYTES} of a frame, and returns its size. */
export function measureFrame(bytes: Uint8Array, bodyBytesMax: number, at = 0): number {
  const size = 4 + readUint32(bytes, at);
  const type = bytes[at + 4] as number;
  const headerBytes = readUint32(bytes, at + 4) & 0xff_ffff;
  const sizeMax = bodyBytesMax + ENVELOPE_BYTES;
  const headerMax = Math.min(ENVELOPE_BYTES, size - PREFIX_BYTES);
  if (size > sizeMax) throw invalid(`the frame has ${size} bytes; the limit is ${sizeMax}`);
  if (type > BINARY_HEADER) throw invalid(`the header type is ${type}; expected 0 or 1`);
  if (headerBytes > headerMax) throw invalid(`the header has ${headerBytes} bytes; at most ${headerMax} fit`);
  return size;
}

export function decodeFrame(frame: Buffer): Command {
  const reader = new Reader(frame);
  reader.skip(4);
  const typeAndLength = reader.int32();
  const header = reader.bytes(typeAndLength & 0xff_ffff);
  const body = reader.bytes(reader.remaining);
  if (typeAndLength >>> 24 === BINARY_HEADER) return decodeBinary(new Reader(header), body);
  const json = Fields.parse(header);
  return {
    code: json.int32('code'),
    language: languageOf(json.text('language', '')),
    version: json.int32('version', 0),
    opaque: json.int32('opaque', 0),
    flag: json.int32('flag', 0),
    remark: json.text('remark', ''),
    fields: json.object('extFields'),
    binary: false,
    body,
  };
}

function decodeBinary(header: Reader, body: Buffer): Command {
  return {
    code: header.uint16(),
    language: LANGUAGES[header.byte()] ?? 'OTHER',
    version: header.uint16(),
    opaque: header.int32(),
    flag: header.int32(),
    remark: header.text(header.int32()),
    fields: decodeBinaryFields(new Reader(header.bytes(header.int32()))),
    binary: true,
    body,
  };
}

function decodeBinaryFields(reader: Reader): Fields {
  const values: Record<string, string> = Object.create(null);
  while (reader.remaining > 0) values[reader.text(reader.uint16())] = reader.text(reader.int32());
  return new Fields(values);
}

function lengthPrefixed(lengthBytes: number, bytes: Buffer): Buffer[] {
  const length = Buffer.allocUnsafe(lengthBytes);
  length.writeUIntBE(bytes.length, 0, lengthBytes);
  return [length, bytes];
}

function binaryHeader({ opaque, flag }: Envelope, { code = 0, remark = '', fields = {} }: Outgoing): Buffer {
  const fixed = Buffer.alloc(13);
  fixed.writeUInt16BE(code & 0xffff, 0);
  fixed.writeUInt16BE(VERSION, 3);
  fixed.writeInt32BE(opaque, 5);
  fixed.writeInt32BE(flag, 9);
  const pairs = Object.entries(fields).flatMap(([name, value]) => [
    ...lengthPrefixed(2, Buffer.from(name)),
    ...lengthPrefixed(4, Buffer.from(String(value))),
  ]);
  return Buffer.concat([fixed, ...lengthPrefixed(4, Buffer.from(remark)), ...lengthPrefixed(4, Buffer.concat(pairs))]);
}

function jsonHeader({ opaque, flag }: Envelope, { code = 0, remark, fields }: Outgoing): Buffer {
  const extFields = { ...fields };
  for (const name in extFields) extFields[name] = String(extFields[name]);
  return Buffer.from(JSON.stringify({ code, extFields, flag, language: 'JAVA', opaque, remark, version: VERSION }));
}

export const encodeFrame = (envelope: Envelope, outgoing: Outgoing): Buffer =>
  Buffer.concat(frameViews(envelope, outgoing));

/** Like {@link encodeFrame}, in pieces, so that the body is not copied. */
export function frameViews(envelope: Envelope, outgoing: Outgoing): Uint8Array[] {
  const header = (envelope.binary ? binaryHeader : jsonHeader)(envelope, outgoing);
  const { body = [] } = outgoing;
  const views = body instanceof Uint8Array ? [body] : body;
  const head = Buffer.allocUnsafe(PREFIX_BYTES + header.length);
  head.writeUInt32BE(head.length - 4 + totalLength(views), 0);
  head[4] = envelope.binary ? BINARY_HEADER : JSON_HEADER;
  head.writeUIntBE(header.length, 5, 3);
  head.set(header, PREFIX_BYTES);
  return [head, ...views];
}

/** The bytes that a client signs: the field values in the order of their names, then the body. */
export function signedContent({ fields, body }: Pick<Command, 'fields' | 'body'>): Buffer {
  const names = fields.names.filter((name) => name !== 'Signature').sort();
  return Buffer.concat([Buffer.from(names.map((name) => fields.text(name, '')).join('')), body]);
}
