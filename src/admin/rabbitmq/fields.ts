/** Reads RabbitMQ's JSON objects, as they appear in request bodies and in definitions. Tools send numbers and flags as text too. */

import { stringOfInput } from '../../base/text.ts';
import { parseForeignHash } from '../../model/access/password-hash.ts';
import {
  type AmqpChange,
  type Arguments,
  type BindingEnds,
  POLICY_TARGETS,
  QUEUE_TYPES,
  type VhostRecord,
} from '../../model/amqp/management.ts';
import { badRequest } from './errors.ts';
import { isPattern } from './patterns.ts';
import type { Permission } from './rules.ts';
import type { UserChange } from './users.ts';

const isObject = (value: unknown): value is Arguments =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Without a default, a field is required. Every method throws ManagementError. */
export class Fields {
  readonly #given: Arguments;

  constructor(given: unknown) {
    if (!isObject(given)) throw badRequest('a JSON object is expected');
    this.#given = given;
  }

  has(name: string): boolean {
    return (this.#given[name] ?? null) !== null;
  }

  text(name: string, byDefault?: string): string {
    const value = this.#given[name] ?? byDefault;
    return typeof value === 'string' ? value : this.#refuse(name, 'a string');
  }

  flag(name: string, byDefault: boolean): boolean {
    const value = stringOfInput(this.#given[name] ?? byDefault).toLowerCase();
    return value === 'true' || value === 'false' ? value === 'true' : this.#refuse(name, 'true or false');
  }

  integer(name: string, min: number, max: number, byDefault?: number): number {
    const given = this.#given[name] ?? byDefault;
    const value = typeof given === 'string' && given.trim() !== '' ? Number(given) : given;
    const isValid = typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max;
    return isValid ? value : this.#refuse(name, `an integer from ${min} to ${max}`);
  }

  choice<const Choice extends string>(name: string, choices: readonly Choice[], byDefault?: Choice): Choice {
    const value = this.#given[name] ?? byDefault;
    return choices.find((choice) => choice === value) ?? this.#refuse(name, `one of ${choices.join(', ')}`);
  }

  /** RabbitMQ writes an empty table as `[]` in places. */
  table(name: string): Arguments {
    const value = this.#given[name] ?? [];
    if (Array.isArray(value) && value.length === 0) return {};
    return isObject(value) ? value : this.#refuse(name, 'an object');
  }

  list(name: string): readonly unknown[] {
    const value = this.#given[name] ?? [];
    return Array.isArray(value) ? value : this.#refuse(name, 'a list');
  }

  /** A list, or text with commas. */
  words(name: string): string[] {
    const value = this.#given[name] ?? [];
    const words: unknown = typeof value === 'string' ? value.split(',') : value;
    if (!Array.isArray(words) || words.some((word) => typeof word !== 'string'))
      this.#refuse(name, 'a list of strings');
    return (words as string[]).map((word) => word.trim()).filter(Boolean);
  }

  #refuse(name: string, expected: string): never {
    throw badRequest(`'${name}' must be ${expected}`);
  }
}

const declared = (name: string, fields: Fields) => ({
  name,
  durable: fields.flag('durable', true),
  autoDelete: fields.flag('auto_delete', false),
  arguments: fields.table('arguments'),
});

export function queueOf(name: string, fields: Fields): AmqpChange & { change: 'queue' } {
  if (name === '') throw badRequest('a queue needs a name');
  const queue = declared(name, fields);
  // Terraform's provider sends an empty type.
  const type = fields.text('type', '') || 'classic';
  return {
    change: 'queue',
    ...queue,
    arguments: { ...(type !== 'classic' && { 'x-queue-type': type }), ...queue.arguments },
  };
}

export const exchangeOf = (name: string, fields: Fields): AmqpChange & { change: 'exchange' } => ({
  change: 'exchange',
  ...declared(name, fields),
  type: fields.text('type', 'direct'),
  internal: fields.flag('internal', false),
});

export const bindingOf = (ends: BindingEnds, fields: Fields): AmqpChange & { change: 'bind' } => ({
  change: 'bind',
  ...ends,
  routingKey: fields.text('routing_key', ''),
  arguments: fields.table('arguments'),
});

export const policyOf = (name: string, operator: boolean, fields: Fields): AmqpChange & { change: 'policy' } => ({
  change: 'policy',
  name,
  operator,
  pattern: fields.text('pattern'),
  applyTo:
    fields.text('apply-to', '') === '' ? (operator ? 'queues' : 'all') : fields.choice('apply-to', POLICY_TARGETS),
  priority: fields.integer('priority', -32_768, 32_767, 0),
  definition: fields.table('definition'),
});

/** Definitions have these fields under `metadata`. */
export function vhostOf(own: Fields): Partial<VhostRecord> {
  const holder = (name: string): Fields => (own.has(name) ? own : new Fields(own.table('metadata')));
  const [description, tags, type] = ['description', 'tags', 'default_queue_type'].map(holder) as [
    Fields,
    Fields,
    Fields,
  ];
  if (own.flag('tracing', false)) throw badRequest('tracing is not supported');
  return {
    ...(description.has('description') && { description: description.text('description') }),
    ...(tags.has('tags') && { tags: tags.words('tags') }),
    ...(!['', 'undefined'].includes(type.text('default_queue_type', '')) && {
      defaultQueueType: type.choice('default_queue_type', QUEUE_TYPES),
    }),
  };
}

const HASHING = 'rabbit_password_hashing_';

export function userOf(name: string, fields: Fields, defaultDigest = 'sha256'): UserChange {
  const [password, hash] = [fields.text('password', ''), fields.text('password_hash', '')];
  const digest = (fields.text('hashing_algorithm', '') || defaultDigest).replace(HASHING, '').toLowerCase();
  const passwordHash = `$rabbitmq-${digest}$${hash}`;
  if (name === '' || name === '*') throw badRequest('a user needs a name other than *');
  if (password !== '' && hash !== '') throw badRequest("give 'password' or 'password_hash', but not both");
  if (hash !== '' && parseForeignHash(passwordHash) === null)
    throw badRequest(`'password_hash' is not a salted hash of ${HASHING}sha256, sha512 or md5`);
  const secret = password === '' ? (hash === '' ? undefined : { passwordHash }) : { password };
  return { name, secret, ...(fields.has('tags') && { tags: fields.words('tags') }) };
}

/** Only a hash that came from RabbitMQ can go back to it. */
export function hashFields(passwordHash: string | undefined) {
  const [, digest = 'sha256', hash = ''] = /^\$rabbitmq-(\w+)\$(.+)$/.exec(passwordHash ?? '') ?? [];
  return { password_hash: hash, hashing_algorithm: HASHING + digest };
}

export function permissionOf(user: string, vhost: string, fields: Fields): Permission {
  const [configure, write, read] = [fields.text('configure'), fields.text('write'), fields.text('read')];
  return { user, vhost, configure, write, read };
}

export function checkPatterns({ configure, write, read }: Permission): void {
  const invalid = [configure, write, read].find((pattern) => !isPattern(pattern));
  if (invalid !== undefined) throw badRequest(`'${invalid}' is not a regular expression of at most 2,000 characters`);
}
