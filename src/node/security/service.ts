/** The parts of the security service that load on first use: logins and the administration of accounts and rules. */
import { randomBytes } from 'node:crypto';
import { availableParallelism } from 'node:os';
import { setTimeout } from 'node:timers/promises';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { type Account, secretsOf } from '../../core/access/policy.ts';
import { type Origin, type Principal, SCRAM_MECHANISMS } from '../../model/access/access.ts';
import type { NodeId } from '../../model/ids.ts';
import { LOGINS_WAITING_MAX } from '../../model/limits.ts';
import { type DocumentWrite, ERASE_HISTORY } from '../../model/metadata/documents.ts';
import { Refusal } from '../../model/refusal.ts';
import { type Ask, Broker, faultOf } from '../../plugins/broker.ts';
import { PluginOptions } from '../../plugins/plugin-options.ts';
import type { AccessReply, AccessRequest, UserDescription } from '../../requests/calls/access.ts';
import { acceptsSecrets, hasEncryptionKeys } from '../../settings/auth.ts';
import { type Keyring, keyringOf } from '../../settings/keyring.ts';
import { defaultShards } from '../../settings/memory.ts';
import type { Settings } from '../../settings/settings.ts';
import type { AuditLog } from './audit-log.ts';
import { searchAuditLogs } from './audit-search.ts';
import {
  alterBan,
  alterScram,
  alterUser,
  deleteUser,
  endRotation,
  isActive,
  newClusterSecret,
  passwordOfHash,
  removeRules,
  resealSecrets,
  writeRule,
  writeTopicMode,
} from './changes.ts';
import type { JwtVerifier } from './jwt.ts';
import { type LoginOptions, Logins, secretOf } from './logins.ts';
import { Passwords } from './passwords.ts';
import { serviceToken } from './service-token.ts';
import type { PolicyStore } from './store.ts';

/** Keeps one change far below the size limit of a metadata record. */
const ACCOUNTS_PER_WRITE = 50;
const SEAL_CHECK_MS = 2_000;
const ROTATION_CHECK_MS = 1_000;

export interface ServiceOptions extends Pick<LoginOptions, 'logger' | 'authenticators'> {
  readonly settings: Settings;
  readonly store: PolicyStore;
  readonly node: NodeId;
  readonly ask: Ask;
  readonly auditLog: AuditLog;
}

function describeUser({ name, admin, scram, signingKey, previous }: Account): UserDescription {
  const mechanisms = SCRAM_MECHANISMS.flatMap((mechanism) =>
    scram[mechanism] ? [{ mechanism, iterations: scram[mechanism].iterations }] : [],
  );
  return {
    name,
    admin,
    mechanisms,
    hasSigningKey: signingKey !== undefined,
    ...(previous && { previousSecretsUntil: previous.until }),
  };
}

export class SecurityService {
  readonly logins: Logins;
  readonly #options: ServiceOptions;
  readonly #keyring: Keyring;
  readonly #pluginOptions: PluginOptions;
  readonly #passwords: Passwords;
  readonly #generatedPassword = randomBytes(16).toString('hex');

  constructor(options: ServiceOptions, verifyJwt: JwtVerifier | null) {
    this.#options = options;
    const { memory, shards } = options.settings;
    // The default number of shards leaves as many cores to other work, and memory for an Argon2 hash on each.
    this.#passwords = new Passwords(defaultShards(availableParallelism(), memory), shards * LOGINS_WAITING_MAX);
    this.#keyring = keyringOf(options.settings);
    this.#pluginOptions = new PluginOptions(new Broker(options.node, options.ask), this.#keyring);
    this.logins = new Logins({
      ...options,
      verifyJwt,
      keyring: this.#keyring,
      passwords: this.#passwords,
      readPolicy: (shardVersion) => options.store.readFor(shardVersion),
    });
  }

  /**
   * Encrypts the stored secrets with the current key. Safe to retry.
   * @throws MissingKey
   */
  async reseal(): Promise<void> {
    const { store, settings, logger } = this.#options;
    // A node that has just started may lag behind its cluster. After a write, even one without effect, it does not.
    if (hasEncryptionKeys(settings)) await store.write([{ key: 'barrier', json: null }]);
    const writes = resealSecrets(await store.read(), this.#keyring);
    for (let at = 0; at < writes.length; at += ACCOUNTS_PER_WRITE)
      await store.write(writes.slice(at, at + ACCOUNTS_PER_WRITE));
    if (!hasEncryptionKeys(settings)) return;
    const { rewritten, problems } = await this.#pluginOptions.reseal().catch((error: unknown) => {
      const { code, message } = faultOf(error);
      throw code === 'INTERNAL' ? error : new Refusal(code, message);
    });
    // Also without a rewrite: the log may hold deleted secrets, or a crash may have interrupted the last erasure.
    await store.write([ERASE_HISTORY]);
    const state = this.#keyring.encrypts
      ? 'all stored secrets use the first of the encryption keys'
      : 'stored secrets are not encrypted, because the first of the encryption keys is none';
    if (problems.length > 0) logger.warn({ problems }, 'some stored secrets were not rewritten');
    else logger.info({ rewritten: writes.length + rewritten }, state);
  }

  /** Encrypts the plain secrets that a restore brings, and those that waited for an upgrade, until the signal aborts. */
  async keepSealed(signal: AbortSignal): Promise<void> {
    const { store, logger } = this.#options;
    while (this.#keyring.encrypts) {
      await setTimeout(SEAL_CHECK_MS, null, { ref: false });
      if (signal.aborted) return;
      try {
        const hasPlainKey = [...store.policy.accounts.values()].some((account) =>
          secretsOf(account).some(({ signingKey }) => typeof signingKey === 'string'),
        );
        if (hasPlainKey || (await this.#pluginOptions.canSealMore())) await this.reseal();
      } catch (error) {
        // Another node has been faster.
        if (error instanceof Refusal && error.fault.code === 'VERSION_CONFLICT') continue;
        // The shards stop before this loop does.
        const level = faultOf(error).code === 'UNAVAILABLE' ? 'debug' : 'warn';
        logger[level]({ error: String(error) }, 'failed to encrypt the stored secrets; retrying');
      }
    }
  }

  /**
   * Removes previous secrets when their time has passed, until the signal aborts. That is a change of the policy, so it
   * reaches every open connection and request as a new password does.
   */
  async endRotations(signal: AbortSignal): Promise<void> {
    const { store, logger } = this.#options;
    for (;;) {
      await setTimeout(ROTATION_CHECK_MS, null, { ref: false });
      if (signal.aborted) return;
      const { policy } = store;
      const due = [...policy.rotations.values()]
        .filter(({ until }) => until <= brokerNow())
        .slice(0, ACCOUNTS_PER_WRITE);
      try {
        await store.write(due.map(({ name }) => endRotation(policy, name)));
      } catch (error) {
        // Every node tries, and one succeeds.
        logger.debug({ error: String(error) }, 'failed to remove previous secrets; retrying');
      }
    }
  }

  /**
   * Creates the cluster's secret and first administrator, unless they exist. Safe to retry and to run on all nodes at once.
   * @returns the administrator's password if this process generated it.
   */
  async bootstrap(isRetry: boolean): Promise<string | null> {
    const { store, settings } = this.#options;
    const policy = await store.read();
    if (policy.secret === null) {
      const password = settings['admin.password'] || this.#generatedPassword;
      const admin = { name: 'admin', create: !policy.accounts.has('admin'), admin: true, password };
      await store.write([
        { ...newClusterSecret(this.#keyring), ifVersion: 0 },
        ...(policy.accounts.get('admin')?.admin
          ? []
          : [await alterUser(policy, admin, this.#passwords, this.#keyring)]),
      ]);
    } else if (!isRetry) return null;
    // A write that timed out may still have been committed, so the stored credential decides.
    return (await this.#passwords.verify(store.policy.accounts.get('admin'), this.#generatedPassword))
      ? this.#generatedPassword
      : null;
  }

  isPasswordOf(hash: string, password: string): Promise<boolean> {
    return this.#passwords.verify({ stamp: hash, ...passwordOfHash(hash) }, password);
  }

  async tokenFor(principal: Principal): Promise<string> {
    return serviceToken(secretOf(await this.#options.store.read(), this.#keyring), principal);
  }

  /** @throws Refusal */
  async execute(request: AccessRequest, caller?: Principal & Origin): Promise<AccessReply> {
    const { store, settings, auditLog, ask, node } = this.#options;
    const policy = await store.read();
    const { call } = request;
    const isDryRun = 'validateOnly' in request && request.validateOnly;
    const write = (writes: readonly DocumentWrite[]): Promise<void> => store.write(isDryRun ? [] : writes);
    switch (call) {
      case 'users':
        return {
          call,
          users: [...policy.accounts.values()].map(describeUser).sort((a, b) => (a.name < b.name ? -1 : 1)),
        };
      case 'alterUser':
        if (
          (request.password || request.passwordHash || request.signingKey) &&
          caller !== undefined &&
          !acceptsSecrets(settings, caller)
        )
          throw new Refusal(
            'INVALID_REQUEST',
            'setting a password from another machine needs TLS or auth.allowCleartext',
          );
        await store.write([await alterUser(policy, request, this.#passwords, this.#keyring)]);
        return { call };
      case 'alterScram':
        await store.write([alterScram(policy, request)]);
        return { call };
      case 'deleteUser':
        if (await store.isOfApp(request.name))
          throw new Refusal(
            'INVALID_REQUEST',
            `${request.name} is the user of the app ${request.name}; delete the app, or replace its secrets`,
          );
        await write(deleteUser(policy, request.name));
        return { call };
      case 'acls':
        return { call, rules: policy.rules };
      case 'alterAcls': {
        const removals = removeRules(policy, request.remove);
        await write([...removals, ...request.add.map(writeRule)]);
        return { call, removed: removals.length };
      }
      case 'bans':
        return { call, bans: policy.bans.filter(isActive) };
      case 'alterBan':
        await write(alterBan(policy, request.ban, caller));
        return { call };
      case 'topicAccess': {
        const { name, mode = policy.topicModes.get(name) ?? 'read-write' } = request;
        if (request.mode !== undefined)
          await store.write([writeTopicMode(name, mode)], caller && policy.allowance(caller));
        const topic = { type: 'topic', name } as const;
        return {
          call,
          mode,
          producers: policy.usersAllowed('write', topic),
          consumers: policy.usersAllowed('read', topic),
        };
      }
      case 'auditLog': {
        const { limit, search, isLocal } = request;
        if (search === undefined || isLocal) return { call, ...(await auditLog.read(limit, search)) };
        return { call, ...(await searchAuditLogs(ask, node, limit, search)) };
      }
    }
  }

  close(): Promise<void> {
    return this.#passwords.close();
  }
}
