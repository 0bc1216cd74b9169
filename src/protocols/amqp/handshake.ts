/** The contents of `connection.start`, and the checks on a client's answers. */
import { type Credentials, isConfidential } from '../../model/access/access.ts';
import { AmqpError } from './errors.ts';
import { FRAME_BYTES_MAX, FRAME_BYTES_MIN } from './frames.ts';
import type { Method } from './methods.ts';
import { asBoolean, asName, asTable, booleanField, decodeTable, tableField, textField } from './table.ts';
import { bufferOf, EMPTY } from './wire.ts';

const CAPABILITIES = [
  'publisher_confirms',
  'exchange_exchange_bindings',
  'basic.nack',
  'consumer_cancel_notify',
  'connection.blocked',
  'consumer_priorities',
  'authentication_failure_close',
  'per_consumer_qos',
  'direct_reply_to',
];

const PRODUCT = textField('Callboard');
const PLATFORM = textField('Node.js');
const CAPABILITY_TABLE = tableField(CAPABILITIES.map((name) => [name, booleanField(true)]));

export function startMethod(version: string, hasCertificate: boolean): Method {
  const properties = {
    product: PRODUCT,
    version: textField(version),
    platform: PLATFORM,
    capabilities: CAPABILITY_TABLE,
  };
  return {
    name: 'connection.start',
    versionMajor: 0,
    versionMinor: 9,
    serverProperties: tableField(Object.entries(properties)).bytes,
    mechanisms: Buffer.from(hasCertificate ? 'PLAIN AMQPLAIN EXTERNAL' : 'PLAIN AMQPLAIN'),
    locales: Buffer.from('en_US'),
  };
}

export interface ClientTraits {
  readonly name: string;
  readonly acceptsCancel: boolean;
  readonly acceptsBlocked: boolean;
  /** Without this, a failed login closes the socket with no `connection.close` (section 2.2.4). */
  readonly acceptsLoginFailure: boolean;
  /** Unless the server is named RabbitMQ, Celery expects `basic.qos` to change the limit of running consumers. */
  readonly sharesPrefetch: boolean;
}

export function traitsOf(clientProperties: Uint8Array): ClientTraits {
  const properties = decodeTable(clientProperties);
  const capabilities = asTable(properties.get('capabilities'));
  const product = asName(properties.get('product'));
  return {
    name: asName(properties.get('connection_name')) ?? product ?? '',
    acceptsCancel: asBoolean(capabilities.get('consumer_cancel_notify')) === true,
    acceptsBlocked: asBoolean(capabilities.get('connection.blocked')) === true,
    acceptsLoginFailure: asBoolean(capabilities.get('authentication_failure_close')) === true,
    sharesPrefetch: product === 'py-amqp',
  };
}

export function credentialsOf({ mechanism, response }: Method<'connection.start-ok'>): Credentials {
  if (mechanism === 'EXTERNAL') return { type: 'none' };
  if (mechanism === 'AMQPLAIN') {
    const table = decodeTable(response);
    const text = (name: string): string => bufferOf(table.get(name)?.bytes ?? EMPTY).toString();
    return { type: 'password', user: text('LOGIN'), password: text('PASSWORD') };
  }
  if (mechanism !== 'PLAIN') throw new AmqpError('COMMAND_INVALID', `unknown authentication mechanism '${mechanism}'`);
  const [, user, password] = bufferOf(response).toString().split('\0');
  if (user === undefined || password === undefined)
    throw new AmqpError('SYNTAX_ERROR', 'a PLAIN response needs a user and a password');
  return { type: 'password', user, password };
}

/** RabbitMQ's rules for `guest`, which apply while authentication is off. `address` is the client's. */
export function checkGuest(credentials: Credentials, address: string): void {
  if (credentials.type !== 'password' || credentials.user !== 'guest') return;
  if (!isConfidential({ address, encrypted: false }))
    throw new AmqpError('ACCESS_REFUSED', "user 'guest' can only connect via localhost; use another user name");
  if (credentials.password !== 'guest') throw new AmqpError('ACCESS_REFUSED', "wrong password for user 'guest'");
}

export function checkTuning({ frameMax, channelMax }: Method<'connection.tune-ok'>, channelsMax: number): void {
  if (frameMax < FRAME_BYTES_MIN || frameMax > FRAME_BYTES_MAX)
    throw new AmqpError(
      'NOT_ALLOWED',
      `frame_max must be from ${FRAME_BYTES_MIN} to ${FRAME_BYTES_MAX}, got ${frameMax}`,
    );
  if (channelMax < 1 || channelMax > channelsMax)
    throw new AmqpError('NOT_ALLOWED', `channel_max must be from 1 to ${channelsMax}, got ${channelMax}`);
}
