/** Encodes frames and decodes methods (section 4.2). */
import { isPayload } from '../../records/payload.ts';
import type { RecordHeader } from '../../records/record.ts';
import { AmqpError, type Reason } from './errors.ts';
import { type FieldType, METHODS, type Method, type MethodName } from './methods.ts';
import { writeProperties } from './properties.ts';
import { decodeTable } from './table.ts';
import { type Reader, Writer } from './wire.ts';

export const PROTOCOL_HEADER: Uint8Array = Buffer.from('AMQP\x00\x00\x09\x01');
export const FRAME = { method: 1, header: 2, body: 3, heartbeat: 8 } as const;
export const FRAME_END = 0xce;
export const FRAME_HEADER_BYTES = 7;
/** Also the limit until `connection.tune-ok`. */
export const FRAME_BYTES_MIN = 4_096;
export const FRAME_BYTES_MAX = 131_072;
export const BASIC_CLASS = 60;

const LAYOUTS = Object.entries(METHODS).map(([name, [classId, methodId, fields]]) => ({
  name,
  id: (classId << 16) | methodId,
  fields: Object.entries<FieldType>(fields).map(([key, type]) => ({ key, type })),
}));
const BY_ID = new Map(LAYOUTS.map((layout) => [layout.id, layout]));
const BY_NAME = new Map(LAYOUTS.map((layout) => [layout.name, layout]));
const idOf = (name: MethodName): number => BY_NAME.get(name)?.id as number;
const [PUBLISH_ID, DELIVER_ID, ACK_ID, NACK_ID] = (['publish', 'deliver', 'ack', 'nack'] as const).map((name) =>
  idOf(`basic.${name}`),
) as [number, number, number, number];

/** The same as the general decoder, without its tables. */
function decodePublish(reader: Reader): Method<'basic.publish'> {
  const ticket = reader.short();
  const exchange = reader.name();
  const routingKey = reader.name();
  const bits = reader.octet();
  reader.finish();
  return {
    name: 'basic.publish',
    ticket,
    exchange,
    routingKey,
    mandatory: (bits & 1) !== 0,
    immediate: (bits & 2) !== 0,
  };
}

export function decodeMethod(reader: Reader): Method {
  const id = reader.long();
  if (id === PUBLISH_ID) return decodePublish(reader);
  const layout = BY_ID.get(id);
  if (layout === undefined)
    throw new AmqpError('COMMAND_INVALID', `unknown method ${id & 0xffff} of class ${id >>> 16}`);
  const method: Record<string, unknown> = { name: layout.name };
  // No method has more than one run of bits, or more than eight.
  let bits = -1;
  for (const { key, type } of layout.fields) {
    if (type === 'bit') {
      bits = bits < 0 ? reader.octet() : bits >> 1;
      method[key] = (bits & 1) === 1;
    } else if (type === 'table') {
      const bytes = new Uint8Array(reader.longstr());
      decodeTable(bytes);
      method[key] = bytes;
    } else method[key] = reader[type]();
  }
  reader.finish();
  return method as Method;
}

export class FrameWriter extends Writer {
  frameMax = FRAME_BYTES_MIN;

  method(channel: number, method: Method): void {
    const { id, fields } = BY_NAME.get(method.name) as (typeof LAYOUTS)[number];
    const start = this.#begin(FRAME.method, channel);
    this.long(id);
    let bits = 0;
    let bitCount = 0;
    for (const { key, type } of fields) {
      const value = (method as unknown as Record<string, never>)[key] as never;
      if (type === 'bit') {
        // Adjacent bits share an octet.
        if (bitCount > 0) this.length--;
        bits |= Number(value) << bitCount++;
        this.octet(bits);
      } else this[type === 'table' ? 'longstr' : type](value);
    }
    this.#end(start);
  }

  /** The same as `method` for `basic.deliver`, without the table lookups. */
  deliver(
    channel: number,
    { consumerTag, deliveryTag, redelivered, exchange, routingKey }: Omit<Method<'basic.deliver'>, 'name'>,
  ): void {
    const start = this.#begin(FRAME.method, channel);
    this.long(DELIVER_ID);
    this.shortstr(consumerTag);
    this.longlong(deliveryTag);
    this.octet(Number(redelivered));
    this.shortstr(exchange);
    this.shortstr(routingKey);
    this.#end(start);
  }

  /** The same as `method` for a `basic.ack` or `basic.nack` to a publisher. */
  confirm(channel: number, isAck: boolean, deliveryTag: number, multiple: boolean): void {
    const start = this.#begin(FRAME.method, channel);
    this.long(isAck ? ACK_ID : NACK_ID);
    this.longlong(deliveryTag);
    this.octet(Number(multiple));
    this.#end(start);
  }

  /** Channel 0 closes the connection. */
  close(channel: number, why: Reason, cause?: MethodName): void {
    const [classId, methodId] = cause === undefined ? ([0, 0] as const) : METHODS[cause];
    this.method(channel, { name: channel === 0 ? 'connection.close' : 'channel.close', ...why, classId, methodId });
  }

  /** Returns the number of headers that AMQP cannot carry. */
  content(channel: number, headers: readonly RecordHeader[], body: Uint8Array): number {
    const header = this.#begin(FRAME.header, channel);
    this.short(BASIC_CLASS);
    this.short(0);
    this.longlong(body.length);
    const omitted = writeProperties(this, headers);
    this.#end(header);
    const step = this.frameMax - FRAME_HEADER_BYTES - 1;
    if (body.length > step && !isPayload({ length: step })) this.reserve(Math.ceil(body.length / step) * this.frameMax);
    for (let at = 0; at < body.length; at += step) {
      const part = body.length <= step ? body : body.subarray(at, at + step);
      this.setLong(this.#begin(FRAME.body, channel) - 4, part.length);
      this.payload(part);
      this.octet(FRAME_END);
    }
    return omitted;
  }

  heartbeat(): void {
    this.#end(this.#begin(FRAME.heartbeat, 0));
  }

  #begin(type: number, channel: number): number {
    this.octet(type);
    this.short(channel);
    this.long(0);
    return this.length;
  }

  #end(start: number): void {
    this.setLong(start - 4, this.length - start);
    this.octet(FRAME_END);
  }
}
