/** A connection as the coordinator sees it: its identity, its rights and its output window. */

import type { Address } from '../../../runtime/actor.ts';
import { assert } from '../../../src/base/assert.ts';
import { runAsOf } from '../../../src/core/access/indirect.ts';
import type { Action, AuditEvent, Principal, Right } from '../../../src/model/access/access.ts';
import type { Cause } from '../../../src/model/activity/refusals.ts';
import type { RecordOrigin } from '../../../src/model/components/plugins.ts';
import { AmqpError } from '../../../src/protocols/amqp/errors.ts';
import type { AttachCommand, SessionPush } from '../contract.ts';
import type { Environment } from './environment.ts';
import { Primary } from './primary.ts';
import { rightOn, topicRight } from './rights.ts';
import type { Role } from './role.ts';
import { OutputWindow } from './shared-credit.ts';
import type { Source } from './sources.ts';
import { type AmqpQueue, isLocal, type LocalQueue, type QueueDefinition, type VirtualHost } from './virtual-host.ts';

export type Identity = Pick<AttachCommand, 'vhost' | 'connection' | 'name' | 'epoch' | 'principal'>;

export class Client {
  readonly environment: Environment;
  readonly role: Role;
  readonly vhost: VirtualHost;
  readonly address: Address;
  readonly connection: string;
  readonly epoch: number;
  readonly #name: string;
  readonly window = new OutputWindow();
  principal: Principal;
  /** A client usually consumes its first queue and its exclusive ones. Further queues may be for other clients. */
  mayConsumeNextQueue = true;

  constructor(role: Role, address: Address, command: Identity) {
    this.environment = role.environment;
    this.role = role;
    this.vhost = role.vhost;
    this.address = address;
    this.connection = command.connection;
    this.epoch = command.epoch;
    this.#name = command.name ?? '';
    this.principal = command.principal;
  }

  get identity(): Identity {
    const { vhost, connection, epoch, principal } = this;
    return { vhost: vhost.name, connection, name: this.#name, epoch, principal };
  }

  /** For the commands that only the primary gets. */
  get primary(): Primary {
    assert(this.role instanceof Primary, 'a secondary got a command for the primary');
    return this.role;
  }

  /** The client, as interceptors see it. */
  get origin(): RecordOrigin {
    const { user, address } = this.principal;
    return { protocol: 'amqp', user, clientId: this.#name, address };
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
    if (queue === undefined || queue.abandoned) throw this.#missing(name);
    if ((queue.definition.owner ?? this.connection) !== this.connection) throw this.locked(name);
    return queue;
  }

  /**
   * A queue that is not here has been deleted since the primary named this coordinator.
   * @param id the queue must still be this one.
   */
  localQueue(name: string, id?: number): LocalQueue {
    if (typeof id === 'number' && !this.vhost.queuesById.has(id)) throw this.#missing(name);
    const queue = this.queue(name);
    if (!isLocal(queue)) throw this.#missing(name);
    return queue;
  }

  #missing(name: string): AmqpError {
    return new AmqpError('NOT_FOUND', `no ${this.vhost.describe('queue', name)}`);
  }

  locked(name: string): AmqpError {
    return new AmqpError(
      'RESOURCE_LOCKED',
      `cannot obtain exclusive access to locked ${this.vhost.describe('queue', name)}`,
    );
  }

  createQueue(definition: QueueDefinition): AmqpQueue {
    const at = this.primary.place(definition, this.mayConsumeNextQueue || definition.owner ? this.address : null);
    this.mayConsumeNextQueue = false;
    return this.vhost.createQueue(definition, this.targetOf(null).topicName, this.runAs, at);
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

  mayRead({ definition }: AmqpQueue): boolean {
    const right = rightOn('read', 'queue', this.vhost.name, definition.name);
    return this.environment.security.authorize(this.principal, 'read', right) === null;
  }

  /** Throws unless the user may store a message in the topic, or receive one from it. */
  requireTopic(action: Action, source: Source): void {
    this.#authorize(topicRight(action, source));
  }

  /** Counts a refusal on the topic of the exchange, or else on that of the virtual host. */
  refused(exchange: string | null, cause: Cause): void {
    const { sources, host } = this.environment;
    const topic = sources.targetOf(this.vhost.name, exchange)?.topic ?? '';
    host.init.requests.activity?.refused(this.principal.user, 'amqp', topic, cause);
  }

  audit(
    operation: string,
    type: 'queue' | 'exchange',
    name: string,
    facts?: Pick<AuditEvent, 'error' | 'action' | 'details'>,
  ): void {
    this.environment.security.audit(this.principal, {
      operation: `amqp.${operation}`,
      resource: { type, name: rightOn('describe', type, this.vhost.name, name).name },
      ...facts,
    });
  }

  #authorize(right: Right): void {
    const denial = this.environment.security.authorize(this.principal, right.action, right, right.implied);
    if (denial !== null) throw new AmqpError('ACCESS_REFUSED', denial.message);
  }
}
