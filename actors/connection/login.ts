/** The login of a request-response connection. Every request passes through here before it is executed. The produce stage checks the rights of a produce request. */
import type { Context } from '../../runtime/actor.ts';
import type { Action, Origin, Principal, Resource, SaslMechanism } from '../../src/model/access/access.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import type { AccessReply, AccessRequest } from '../../src/requests/calls/access.ts';
import type { ControlRequest, RequestOf } from '../../src/requests/request.ts';
import type { SessionAccess } from '../../src/requests/session-access.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import { type Done, NO_HOLDS, refuse } from '../requests/request-context.ts';
import { denyRead, guardRequest } from '../requests/request-guard.ts';
import type { ConnectionSecurity, SaslOutput } from '../requests/security.ts';

export interface LoginOwner {
  /** Executes a permitted request. */
  execute(request: ControlRequest, done: Done): void;
  /** Returns a fault if the user has no room for the connection in its share. */
  admit(principal: Principal): Fault | null;
  /** Closes the connection after the responses that are ready. */
  disconnect(reason: Fault): void;
}

const NOT_LOGGED_IN = fault('AUTHENTICATION_REQUIRED', 'this node requires a login');

export class Login implements SessionAccess {
  readonly #context: Pick<Context<Continuation>, 'time' | 'when'>;
  readonly #security: ConnectionSecurity;
  readonly #origin: Origin;
  readonly #owner: LoginOwner;
  #principal: Principal | null;
  /** Set at the first request. From then on the user cannot change (KIP-368). */
  #used = false;
  /** A certificate's user counts from the first request on, because the client may still log in as another user. */
  #isAdmitted = false;
  #verifying = false;
  #saslState: unknown;
  /** Requests that arrived before the shard had its rules. */
  #held: Parameters<LoginOwner['execute']>[] | null = null;

  constructor(
    context: Pick<Context<Continuation>, 'time' | 'when'>,
    security: ConnectionSecurity,
    origin: Origin,
    owner: LoginOwner,
  ) {
    this.#context = context;
    this.#security = security;
    this.#origin = origin;
    this.#owner = owner;
    this.#principal = security.identify(origin);
  }

  get enabled(): boolean {
    return this.#security.enabled;
  }

  /** The security service has yet to answer. */
  get isVerifying(): boolean {
    return this.#verifying;
  }

  get user(): string | undefined {
    return this.#principal?.user;
  }

  get rejection(): Fault | null {
    return this.#principal === null ? NOT_LOGGED_IN : this.#security.revoked(this.#principal);
  }

  get mechanisms(): SaslMechanism[] {
    return this.#security.mechanisms(this.#origin);
  }

  authorize(action: Action, resource: Resource): Fault | null {
    return this.#principal === null ? NOT_LOGGED_IN : this.#security.authorize(this.#principal, action, resource);
  }

  /** Undefined while neither rules nor topic modes apply. */
  get restrictedPrincipal(): Principal | undefined {
    return this.#security.enabled || this.#security.policy?.restricts ? (this.#principal ?? undefined) : undefined;
  }

  denyRead(topic: TopicId): Fault | null {
    return this.#principal === null ? NOT_LOGGED_IN : denyRead(this.#security, this.#principal, topic);
  }

  start(request: ControlRequest, done: Done): void {
    if (request.call === 'authenticate') this.#authenticate(request, done);
    else if (request.call === 'throttle') this.#owner.execute(request, done);
    else this.#startAsUser(request, done);
  }

  #startAsUser(request: ControlRequest, done: Done): void {
    const principal = this.#principal;
    const rejection = this.rejection ?? this.#admit();
    if (principal === null || rejection !== null) this.#reject(rejection ?? NOT_LOGGED_IN, done);
    else if (this.#held !== null || (this.#security.policy === null && this.enabled)) this.#hold(request, done);
    else this.#guard(principal, request, done);
  }

  /** The principal of a produce request, or the reason to refuse the request and close the connection. */
  producer(): Principal | Fault {
    this.#used = true;
    return this.rejection ?? this.#admit() ?? (this.#principal as Principal);
  }

  #admit(principal = this.#isAdmitted ? null : this.#principal): Fault | null {
    if (principal === null) return null;
    const exceeded = this.#owner.admit(principal);
    this.#isAdmitted = exceeded === null;
    return exceeded;
  }

  #guard(principal: Principal, request: ControlRequest, done: Done): void {
    this.#used = true;
    guardRequest(this.#security, principal, request, done, (permitted, respond) =>
      this.#owner.execute(permitted, respond),
    );
  }

  /** For a request that has passed the guard. */
  askSecurity(request: AccessRequest, done: Done): void {
    const caller = { ...this.#origin, ...(this.#principal as Principal) };
    this.#context.when<Result<AccessReply>>(
      (finish) => this.#security.execute(request, caller, finish),
      (result) => resume(() => (result.ok ? done(result.value, NO_HOLDS) : refuse(done, result.fault))),
    );
  }

  #hold(...request: Parameters<LoginOwner['execute']>): void {
    if (this.#held === null)
      this.#context.when<void>(
        (done) => this.#security.whenLoaded(done),
        () => resume(() => this.#startHeld()),
      );
    this.#held ??= [];
    this.#held.push(request);
  }

  #startHeld(): void {
    const held = this.#held ?? [];
    this.#held = null;
    for (const [request, done] of held) {
      if (this.#security.policy !== null) this.start(request, done);
      else refuse(done, fault('UNAVAILABLE', 'the node has not loaded its metadata yet'));
    }
  }

  #authenticate({ mechanism, message }: RequestOf<'authenticate'>, done: Done): void {
    if (!this.enabled) refuse(done, fault('INVALID_REQUEST', 'authentication is not enabled on this node'));
    else if (this.#verifying) this.#reject(fault('AUTHENTICATION_FAILED', 'another login is in progress'), done);
    else {
      this.#verifying = true;
      this.#context.when<Result<SaslOutput>>(
        (finish) => this.#security.sasl({ mechanism, message, state: this.#saslState }, this.#origin, finish),
        (result) => resume(() => (result.ok ? this.#verified(result.value, done) : this.#reject(result.fault, done))),
      );
    }
  }

  #verified({ message, state, principal }: SaslOutput, done: Done): void {
    this.#verifying = false;
    this.#saslState = state;
    const refusal =
      principal &&
      (this.#used && principal.user !== this.user
        ? fault('AUTHENTICATION_FAILED', 'a connection cannot change its user')
        : this.#admit(principal));
    if (principal === undefined) done({ call: 'authenticate', message }, NO_HOLDS);
    else if (refusal) this.#reject(refusal, done);
    else {
      this.#principal = principal;
      const { user, expiresAt = Number.POSITIVE_INFINITY } = principal;
      const lifetimeMs = Math.max(1, Math.floor(expiresAt - this.#context.time.dateNow()));
      done(
        { call: 'authenticate', message, user, ...(Number.isSafeInteger(lifetimeMs) ? { lifetimeMs } : {}) },
        NO_HOLDS,
      );
    }
  }

  #reject(reason: Fault, done: Done): void {
    this.#principal = null;
    refuse(done, reason);
    this.#owner.disconnect(reason);
  }
}
