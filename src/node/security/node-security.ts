/** The security service on the main thread. It serves the shards, the admin API and plugins. */
import { setTimeout } from 'node:timers/promises';
import type { Logger } from '../../../runtime/ports.ts';
import { serveCalls } from '../../../runtime/threads/call-channel.ts';
import type { System } from '../../../runtime/threads/system.ts';
import type { ConnectOptions } from '../../client/connect-options.ts';
import {
  ANONYMOUS,
  type AuditEvent,
  type Authenticator,
  type Credentials,
  type Origin,
  type Principal,
  type ServiceSecurity,
} from '../../model/access/access.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import { id } from '../../model/ids.ts';
import { Refusal } from '../../model/refusal.ts';
import type { AccessReply, AccessRequest } from '../../requests/calls/access.ts';
import { acceptsTokens, hasEncryptionKeys, keepsAuditLog, policyOptionsOf, tlsOf } from '../../settings/auth.ts';
import { isClustered } from '../../settings/cluster.ts';
import type { Settings } from '../../settings/settings.ts';
import { AuditLog } from './audit-log.ts';
import type { SecurityService, ServiceOptions } from './service.ts';
import type { SecurityCall } from './shard-security.ts';
import { PolicyStore } from './store.ts';

const BOOTSTRAP_RETRY_MS = 200;
const NODE_PRINCIPAL: Principal = { user: '(node)', address: '', internal: true };

export class NodeSecurity implements ServiceSecurity {
  readonly enabled: boolean;
  /** Shard `n` calls this service on the channel `<channel>.<n>`. */
  readonly channel = `callboard-security.${crypto.randomUUID()}`;
  /** The stored secrets are encrypted with a key that this node lacks, so it refuses logins. */
  lacksKey = false;
  readonly #settings: Settings;
  readonly #system: System;
  readonly #logger: Logger;
  readonly #store: PolicyStore;
  readonly #auditLog: AuditLog;
  readonly #authenticators = new Set<Authenticator>();
  readonly #closing = new AbortController();
  readonly #closeChannels: (() => void)[];
  #service: Promise<SecurityService> | undefined;

  constructor(settings: Settings, system: System, logger: Logger) {
    this.enabled = settings['auth.enabled'];
    this.#settings = settings;
    this.#system = system;
    this.#logger = logger;
    this.#store = new PolicyStore(system, id(settings.node), policyOptionsOf(settings));
    this.#auditLog = new AuditLog(settings.data, logger);
    this.#closeChannels = Array.from({ length: settings.shards }, (_, shard) =>
      serveCalls<SecurityCall>(`${this.channel}.${shard}`, (call) => this.#handle(call)),
    );
  }

  /**
   * Call once the shards run. A cluster node finishes in the background, because it may have to wait for a quorum.
   * @throws if a key file is unusable, or a standalone node cannot decrypt its secrets.
   */
  async start(): Promise<void> {
    if (!this.enabled && !hasEncryptionKeys(this.#settings)) return;
    const bootstrapped = this.#bootstrap(await this.#load());
    if (!isClustered(this.#settings)) await bootstrapped;
  }

  /** A cluster node retries after any failure, because it may have seen outdated metadata or lost a race. */
  async #bootstrap(service: SecurityService): Promise<void> {
    let reported = '';
    for (let isRetry = false; !this.#closing.signal.aborted; isRetry = true) {
      try {
        await service.reseal();
        this.lacksKey = false;
        if (this.enabled) showPassword(await service.bootstrap(isRetry));
        void service.keepSealed(this.#closing.signal);
        void service.endRotations(this.#closing.signal);
        return;
      } catch (error) {
        this.lacksKey ||= (error as Error).name === 'MissingKey';
        // A missing key is retryable for clients, which can ask another node, but not for this node.
        const isExpected = error instanceof Refusal && error.name !== 'MissingKey';
        if (!isClustered(this.#settings) && !(isExpected && error.fault.retryable)) throw error;
        if (!isExpected && String(error) !== reported) this.#logger.error({ error }, 'logins are unavailable');
        reported = String(error);
      }
      await setTimeout(BOOTSTRAP_RETRY_MS, null, { ref: !isClustered(this.#settings) });
    }
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await (await this.#service?.catch(() => undefined))?.close();
    for (const close of this.#closeChannels) close();
  }

  /** A new cluster refuses all logins until it has stored its secret, together with its first administrator. */
  get awaitsAccounts(): boolean {
    return this.enabled && this.#store.policy.secret === null;
  }

  get version(): number {
    return this.#store.policy.version;
  }

  async authenticate(credentials: Credentials, origin: Origin, shardVersion?: number): Promise<Result<Principal>> {
    if (!this.enabled) return ok({ user: ANONYMOUS, address: origin.address });
    return this.#run(({ logins }) => logins.authenticate(credentials, origin, shardVersion));
  }

  async refresh(): Promise<void> {
    await this.#store.read();
  }

  async isPasswordOf(hash: string, password: string): Promise<boolean> {
    return (await this.#load()).isPasswordOf(hash, password);
  }

  readonly authorize: ServiceSecurity['authorize'] = (...request) => this.#store.policy.authorize(...request);
  readonly allowance: ServiceSecurity['allowance'] = (principal) => this.#store.policy.allowance(principal);
  readonly effectsOn: ServiceSecurity['effectsOn'] = (name) => this.#store.policy.effectsOn(name);
  readonly teamsOf: ServiceSecurity['teamsOf'] = (principal) => this.#store.policy.teamsOf(principal);
  readonly revoked: ServiceSecurity['revoked'] = (principal) => this.#store.policy.revoked(principal);

  audit(principal: Principal, event: AuditEvent): void {
    if (keepsAuditLog(this.#settings)) this.#auditLog.append(principal, event);
  }

  addAuthenticator(authenticator: Authenticator): () => void {
    this.#authenticators.add(authenticator);
    return () => void this.#authenticators.delete(authenticator);
  }

  /** Validates and performs a request. The caller must authorize and audit it. */
  execute<R extends AccessRequest>(request: R): Promise<Result<Extract<AccessReply, Pick<R, 'call'>>>> {
    return this.#run((service) => service.execute(request) as Promise<Extract<AccessReply, Pick<R, 'call'>>>);
  }

  /** Options with which the client connects to any node of this cluster, with all rights or those of `principal`. */
  async clientOptions(principal = NODE_PRINCIPAL): Promise<ConnectOptions> {
    const token = async (): Promise<string> => (await this.#load()).tokenFor(principal);
    const files = tlsOf(this.#settings, 'native');
    const transport = files && (await import('./service-transport.ts')).serviceTransport(files);
    return { ...(this.enabled ? { token } : {}), ...(transport ? { transport } : {}) };
  }

  async #handle(call: SecurityCall): Promise<Result<unknown>> {
    switch (call.type) {
      case 'authenticate':
        return this.authenticate(call.credentials, call.origin, call.version);
      case 'sasl':
        return this.#run(({ logins }) => logins.sasl(call.input, call.origin, call.version));
      case 'execute':
        return this.#run((service) => service.execute(call.request, call.caller));
      case 'audit':
        return this.#run(async () => this.audit(call.principal, call.event));
    }
  }

  #load(): Promise<SecurityService> {
    this.#service ??= import('./service.ts').then(async ({ SecurityService }) => {
      if (this.#settings['auth.httpUrl'] !== '')
        this.addAuthenticator(
          (await import('./http-authenticator.ts')).httpAuthenticator(this.#settings, this.#logger),
        );
      void this.#store.follow(this.#closing.signal);
      const options: ServiceOptions = {
        settings: this.#settings,
        logger: this.#logger,
        authenticators: this.#authenticators,
        store: this.#store,
        node: id(this.#settings.node),
        ask: (to, message, timeoutMs) => this.#system.ask(to, message, timeoutMs),
        auditLog: this.#auditLog,
      };
      const jwt = acceptsTokens(this.#settings) ? await import('./jwt.ts') : null;
      return new SecurityService(options, jwt?.jwtVerifier(this.#settings, this.#logger) ?? null);
    });
    return this.#service;
  }

  async #run<T>(work: (service: SecurityService) => Promise<T>): Promise<Result<T>> {
    try {
      return ok(await work(await this.#load()));
    } catch (error) {
      if (error instanceof Refusal) return { ok: false, fault: error.fault };
      this.#logger.error({ error }, 'the security service failed');
      return failed('INTERNAL', 'the security service failed');
    }
  }
}

/** Bypasses the logger, whose level could hide the only copy. */
function showPassword(password: string | null): void {
  if (password !== null)
    process.stderr.write(`Created the user admin with the password ${password}\nIt is not shown again.\n`);
}
