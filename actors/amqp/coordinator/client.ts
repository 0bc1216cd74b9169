/** A connection as the coordinator sees it: its identity, its rights and its output window. */
import type { Address } from '../../../runtime/actor.ts';
import { runAsOf } from '../../../src/access/indirect.ts';
import type { Credit } from '../../../src/delivery/consumer.ts';
import type { Action, Principal, Right, Security } from '../../../src/model/access.ts';
import { AmqpError } from '../../../src/protocols/amqp/errors.ts';
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';
import { type AttachCommand, OUTPUT_WINDOW_BYTES, type SessionPush } from '../contract.ts';
import { rightOn, topicRight } from './rights.ts';
import type { Source, Sources } from './sources.ts';
import type { AmqpQueue, QueueDefinition, VirtualHost } from './virtual-host.ts';

export interface Environment {
  readonly host: ExtensionHost;
  readonly sources: Sources;
  readonly security: Security;
}

export class Client {
  readonly environment: Environment;
  readonly vhost: VirtualHost;
  readonly address: Address;
  readonly connection: string;
  readonly epoch: number;
  readonly window: Credit = { messages: Number.POSITIVE_INFINITY, bytes: OUTPUT_WINDOW_BYTES };
  principal: Principal;

  constructor(environment: Environment, vhost: VirtualHost, address: Address, command: AttachCommand) {
    this.environment = environment;
    this.vhost = vhost;
    this.address = address;
    this.connection = command.connection;
    this.epoch = command.epoch;
    this.principal = command.principal;
  }

  /** The user that new objects record. */
  get runAs(): Principal | undefined {
    return runAsOf(this.environment.security, this.principal);
  }

  push(message: SessionPush): void {
    this.environment.host.context.reply(this.address, message);
  }

  /** Throws unless the queue exists and is not another connection's. */
  queue(name: string): AmqpQueue {
    const queue = this.vhost.queues.get(name);
    if (queue === undefined) throw new AmqpError('NOT_FOUND', `no ${this.vhost.describe('queue', name)}`);
    if ((queue.definition.owner ?? this.connection) !== this.connection) throw this.locked(name);
    return queue;
  }

  locked(name: string): AmqpError {
    return new AmqpError(
      'RESOURCE_LOCKED',
      `cannot obtain exclusive access to locked ${this.vhost.describe('queue', name)}`,
    );
  }

  createQueue(definition: QueueDefinition): AmqpQueue {
    return this.vhost.createQueue(definition, this.targetOf(null).topicName, this.runAs);
  }

  targetOf(exchange: string | null): Source {
    const target = this.environment.sources.targetOf(this.vhost.name, exchange);
    if (target === undefined)
      throw new AmqpError('INTERNAL_ERROR', `the topic of vhost '${this.vhost.name}' was deleted`);
    return target;
  }

  /** Throws unless the user has the right. Reading or writing a mapped exchange also needs the right on its topic. */
  require(action: Action, type: 'queue' | 'exchange', name: string): void {
    this.#authorize(rightOn(action, type, this.vhost.name, name));
    const target = type === 'exchange' && (action === 'read' || action === 'write') ? this.targetOf(name) : null;
    if (target?.exchange) this.requireTopic(action, target);
  }

  /** Throws unless the user may store a message in the topic, or receive one from it. */
  requireTopic(action: Action, source: Source): void {
    this.#authorize(topicRight(action, source));
  }

  audit(operation: string, type: 'queue' | 'exchange', name: string, error?: string): void {
    this.environment.security.audit(this.principal, {
      operation: `amqp.${operation}`,
      resource: { type, name: rightOn('describe', type, this.vhost.name, name).name },
      error,
    });
  }

  #authorize(right: Right): void {
    const denial = this.environment.security.authorize(this.principal, right.action, right, right.implied);
    if (denial !== null) throw new AmqpError('ACCESS_REFUSED', denial.message);
  }
}
