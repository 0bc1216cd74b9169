/** Finds the declarations among a channel's waiting frames, so that they can share the write of the one before them. */
import { KIB } from '../../src/model/limits.ts';
import { IncomingMessage } from '../../src/protocols/amqp/content.ts';
import { AmqpError } from '../../src/protocols/amqp/errors.ts';
import { decodeMethod, FRAME } from '../../src/protocols/amqp/frames.ts';
import type { Method } from '../../src/protocols/amqp/methods.ts';
import type { Declaration, Upcoming } from './contract.ts';
import type { Frame } from './waiting-channels.ts';

const UPCOMING_MAX = 200;
/** Of the methods and properties, which are sent to the coordinator twice. */
const BYTES_MAX = 256 * KIB;

/** Whether the method only creates what it names, if that is missing. It can then be repeated without an effect. */
export function isDeclaration(method: Method): method is Declaration {
  if ('queue' in method && method.queue === '') return false;
  if (method.name === 'exchange.declare' || method.name === 'queue.declare') return !method.passive;
  return method.name === 'queue.bind' || method.name === 'exchange.bind';
}

/**
 * Returns the leading declarations, and the messages between them. It ends before any other or invalid frame.
 * @param describe throws if the channel would refuse the message.
 */
export function lookAhead(
  frames: readonly Frame[],
  messageBytesMax: number,
  describe: (message: IncomingMessage) => Upcoming,
): Upcoming[] {
  const found: Upcoming[] = [];
  let incoming: IncomingMessage | null = null;
  let bytes = 0;
  try {
    for (const { type, payload } of frames) {
      if (type !== FRAME.body) bytes += payload.remaining;
      if (found.length >= UPCOMING_MAX || bytes > BYTES_MAX || (incoming === null && type !== FRAME.method)) break;
      if (incoming === null) {
        const method = decodeMethod(payload.fork());
        if (method.name === 'basic.publish') incoming = new IncomingMessage(method);
        else if (isDeclaration(method)) found.push(method);
        else break;
      } else if (incoming.add(type, payload.fork(), messageBytesMax)) {
        found.push(describe(incoming));
        incoming = null;
      }
    }
  } catch (error) {
    // The channel reports the error when it reaches that frame.
    if (!(error instanceof AmqpError)) throw error;
  }
  return found.slice(0, 1 + found.findLastIndex((one) => 'name' in one));
}
