/**
 * The codec of the commonest request: a send with a JSON header of version 2, whose one message is not compressed,
 * delayed, retried or transactional and expects no reply. It goes from the frame to a record without creating strings.
 * frame.ts and records.ts handle everything else, and tests require both ways to agree.
 */
import { readInt32, writeInt32 } from '../../base/bytes.ts';
import { PROPERTY } from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';
import { INT32_MAX } from './fields.ts';
import { FLAG, PREFIX_BYTES, VERSION } from './frame.ts';
import { HeaderScanner } from './header-scanner.ts';
import { hasPhysicalOffset, TRACING } from './names.ts';
import { headerKeyOf, PROPERTIES_BYTES_MAX, SHARDING_KEY } from './records.ts';

export const SEND_V2 = 310;
/** Java's client sorts the keys. */
const FIRST_KEYS = `{"code":${SEND_V2},"extFields":`;
const NO_BORN_TIME: RecordHeader = { key: PROPERTY.timestamp, value: Buffer.from('0') };
const INT32_MIN = -INT32_MAX - 1;
const PROPERTIES_MAX = 32;
/** These make the broker do more than store the message. */
const CONTROLLING = new Set([
  'DELAY',
  'TIMER_DELAY_SEC',
  'TIMER_DELAY_MS',
  'TIMER_DELIVER_MS',
  'TRAN_MSG',
  'REPLY_TO_CLIENT',
]);

/** Its byte arrays are views of the frame. */
export interface PlainSend {
  opaque: number;
  oneWay: boolean;
  accessKey: string;
  /** As the client spells it, and not validated. */
  topic: string;
  queueId: number;
  key: Uint8Array | null;
  readonly value: Uint8Array;
  readonly headers: RecordHeader[];
}

/**
 * Returns null if the frame, which `measureFrame` has accepted, is anything but a valid plain send.
 * @param bornHost the header with the client's address.
 */
export function readPlainSend(bytes: Uint8Array, start: number, end: number, bornHost: RecordHeader): PlainSend | null {
  // The upper byte is the header's type, which is 0 for JSON.
  const headerBytes = readInt32(bytes, start + 4);
  if (headerBytes > PROPERTIES_BYTES_MAX) return null;
  const bodyAt = start + PREFIX_BYTES + headerBytes;
  const json = new HeaderScanner(bytes, start + PREFIX_BYTES, bodyAt);
  json.literal(FIRST_KEYS);
  if (json.failed) return null;
  const value = bytes.subarray(bodyAt, end);
  const send: PlainSend = {
    opaque: 0,
    oneWay: false,
    accessKey: '',
    topic: '',
    queueId: -1,
    key: null,
    value,
    headers: [NO_BORN_TIME, bornHost],
  };
  readFields(json, bytes, send);
  while (json.hasNext()) {
    const key = json.key();
    if (key === 'opaque') send.opaque = json.integer(INT32_MIN, INT32_MAX);
    else if (key === 'version') json.integer(INT32_MIN, INT32_MAX);
    else if (key === 'flag') {
      const flag = json.integer(0, FLAG.oneWay);
      if (flag === FLAG.response) return null;
      send.oneWay = flag === FLAG.oneWay;
    } else if (key === 'code' || key === 'extFields') return null;
    else json.skipString();
  }
  return json.succeeded && send.topic !== '' && send.queueId >= 0 ? send : null;
}

/** actors/rocketmq/remoting/produce.ts has the meanings of the letters. */
function readFields(json: HeaderScanner, bytes: Uint8Array, send: PlainSend): void {
  let hasProperties = false;
  json.open();
  do {
    switch (json.key()) {
      case 'b':
        send.topic = json.name();
        break;
      case 'd':
        json.quotedInteger(0, INT32_MAX);
        break;
      case 'e':
        send.queueId = json.quotedInteger(0, INT32_MAX);
        break;
      case 'f':
      case 'h':
      case 'j':
        json.literal('"0"');
        break;
      case 'g':
        json.quotedInteger(0, Number.MAX_SAFE_INTEGER);
        send.headers[0] = { key: PROPERTY.timestamp, value: bytes.subarray(json.from, json.to) };
        break;
      case 'i':
        if (hasProperties) json.failed = true;
        hasProperties = true;
        readProperties(json, bytes, send);
        break;
      case 'm':
        json.literal('"false"');
        break;
      case 'AccessKey':
        send.accessKey = json.name();
        break;
      default:
        json.skipString();
    }
  } while (json.hasNext());
}

function readProperties(json: HeaderScanner, bytes: Uint8Array, send: PlainSend): void {
  const { headers } = send;
  json.quote();
  while (!json.isAtQuote && !json.failed) {
    json.characters();
    const name = json.lastName();
    json.literal('\\u0001');
    json.characters();
    if (!json.isAtQuote) json.literal('\\u0002');
    const key = headerKeyOf(name);
    if (name === '' || CONTROLLING.has(name) || headers.length > PROPERTIES_MAX) json.failed = true;
    else if (name === SHARDING_KEY) send.key = bytes.subarray(json.from, json.to);
    else if (key !== null) {
      for (const header of headers) if (header.key === key) json.failed = true;
      headers.push({ key, value: bytes.subarray(json.from, json.to) });
    }
  }
  json.quote();
}

const ascii = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'latin1'));
const BEFORE_QUEUE = ascii('","queueId":"');
const BEFORE_OFFSET = ascii('","queueOffset":"');
const BEFORE_OPAQUE = ascii(`"},"flag":${FLAG.response},"language":"JAVA","opaque":`);
const AFTER_OPAQUE = ascii(`,"version":${VERSION}}`);
const HEX = ascii('0123456789ABCDEF');

/** Writes the responses to successful plain sends, one after the other. */
export class SendResults {
  /** No response is longer. */
  static readonly BYTES_MAX = 256;
  readonly storeHostHex: string;
  readonly #beforeId: Uint8Array;

  constructor(storeHostHex: string) {
    this.storeHostHex = storeHostHex;
    this.#beforeId = ascii(`{"code":0,"extFields":${JSON.stringify(TRACING).slice(0, -1)},"msgId":"${storeHostHex}`);
  }

  /** Returns the end of the frame. */
  write(out: Uint8Array, start: number, opaque: number, log: number, queueId: number, offset: number): number {
    const fits = hasPhysicalOffset(log, offset);
    let at = put(out, start + PREFIX_BYTES, this.#beforeId);
    at = putHex(out, at, fits ? log * 256 + Math.floor(offset / 2 ** 32) : 0);
    at = putHex(out, at, fits ? offset | 0 : 0);
    at = putDecimal(out, put(out, at, BEFORE_QUEUE), queueId);
    at = putDecimal(out, put(out, at, BEFORE_OFFSET), offset);
    at = putDecimal(out, put(out, at, BEFORE_OPAQUE), opaque);
    at = put(out, at, AFTER_OPAQUE);
    writeInt32(out, start, at - start - 4);
    writeInt32(out, start + 4, at - start - PREFIX_BYTES);
    return at;
  }
}

/** For a few bytes, a loop is faster than `set`. */
function put(out: Uint8Array, at: number, text: Uint8Array): number {
  for (let index = 0; index < text.length; index++) out[at + index] = text[index] as number;
  return at + text.length;
}

/** Writes the lower 32 bits. */
function putHex(out: Uint8Array, at: number, value: number): number {
  for (let index = 0; index < 8; index++) out[at + index] = HEX[(value >>> (28 - 4 * index)) & 15] as number;
  return at + 8;
}

function putDecimal(out: Uint8Array, start: number, value: number): number {
  if (value < 0) {
    out[start] = 0x2d;
    return putDecimal(out, start + 1, -value);
  }
  let end = start + 1;
  let rest = value;
  for (let limit = 10; limit <= rest; limit *= 10) end++;
  let at = end;
  do {
    out[--at] = 0x30 + (rest % 10);
    rest = Math.floor(rest / 10);
  } while (rest > 0);
  return end;
}
