/**
 * Creates, changes and deletes apps. Their parts are separate changes of the metadata, so the app's record is written
 * first and removed last, and repeating an interrupted request finishes it. The caller checks the rights.
 */

import { randomBytes } from 'node:crypto';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { quoteShort } from '../../base/text.ts';
import { CallboardError } from '../../client/errors.ts';
import { type Account, AUTH_NAMESPACE, documentKeys } from '../../core/access/policy.ts';
import { isUserName } from '../../core/access/rules.ts';
import type { AclRule } from '../../model/access/access.ts';
import { SSO_GROUP } from '../../model/access/principal.ts';
import { AMQP_DOCUMENTS } from '../../model/amqp/management.ts';
import { isTopicOf } from '../../model/amqp/mapping.ts';
import {
  APP_DEFAULTS,
  APP_DOCUMENTS,
  APP_NAME_RULE,
  type App,
  type AppLimits,
  type AppRecord,
  type AppSecrets,
  appKey,
  isAppName,
  mqttTopicOf,
} from '../../model/budgets/app.ts';
import { type AppUsage, fullKey, reachesLimit } from '../../model/budgets/app-storage.ts';
import { QUOTAS_MAX, type Quota, USER_MARK } from '../../model/budgets/quota.ts';
import { ownerKey } from '../../model/components/actor-owners.ts';
import { BATCH_BYTES_MAX } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { vhostTopicOf } from '../../settings/amqp.ts';
import { mqttOptionsOf } from '../../settings/mqtt.ts';
import { splitList } from '../../settings/parsers.ts';
import type { Api } from '../api.ts';
import type { Broker } from '../broker.ts';
import { ApiError, invalid, notFound } from '../errors.ts';
import { Management } from '../rabbitmq/management.ts';
import { putVhost } from '../rabbitmq/vhosts.ts';
import type { Session } from '../session.ts';
import { presentUses, rulesOfOthers } from './affected.ts';
import { disownArchives } from './archives.ts';
import { checkDataUnprotected, deleteData, removeRules } from './deletion.ts';
import { grantsIn, isAppRule, ownRules, type StoredRule } from './rules.ts';
import { readApps, type StoredApp } from './storage.ts';

/** Each app has a quota. */
export const APPS_MAX: number = QUOTAS_MAX;
const NO_RATES = { produceRate: null, fetchRate: null, requestPercentage: null };
const WRITE_ATTEMPTS = 3;

const conflict = (message: string, hint: string): ApiError => new ApiError(409, 'APP_CONFLICT', message, { hint });
const secret = (): string => randomBytes(16).toString('hex');
export const newSecrets = (): Required<AppSecrets> => ({ password: secret(), signingKey: secret() });

interface Parts {
  readonly apps: ReadonlyMap<string, StoredApp>;
  /** The JSON of accounts, rules and virtual hosts, by document key. */
  readonly documents: ReadonlyMap<string, string>;
  readonly rules: readonly AclRule[];
  readonly quotas: readonly Quota[];
}

/** The apps as they were when it was loaded. */
export class Apps {
  readonly #api: Api;
  readonly #broker: Broker;
  readonly #session: Session;
  readonly #parts: Parts;

  private constructor(api: Api, session: Session, parts: Parts) {
    this.#api = api;
    this.#broker = api.broker;
    this.#session = session;
    this.#parts = parts;
  }

  static async load(api: Api, session: Session): Promise<Apps> {
    const { broker } = api;
    const [apps, auth, amqp, { quotas }] = await Promise.all([
      readApps(broker),
      broker.readDocuments(AUTH_NAMESPACE),
      broker.readDocuments(AMQP_DOCUMENTS),
      broker.call({ call: 'quotas' }),
    ]);
    const vhosts = amqp.filter(({ key, json }) => key.startsWith('vhost/') && !JSON.parse(json).deleting);
    const documents = new Map([...auth, ...vhosts].map(({ key, json }) => [key, json]));
    const rules = auth.flatMap(({ key, json }): AclRule[] => (key.startsWith('rule/') ? [JSON.parse(json)] : []));
    return new Apps(api, session, { apps, documents, rules, quotas });
  }

  get names(): string[] {
    return [...this.#parts.apps.keys()];
  }

  get rules(): readonly AclRule[] {
    return this.#parts.rules;
  }

  /** @throws ApiError if there is no such app. */
  definitionOf(name: string): Omit<App, 'usage'> {
    const { record, mark } = this.#stored(name);
    const keys = [documentKeys.user(name), ...this.#neededRules(name).map(documentKeys.rule)];
    const isWhole = keys.every((key) => this.#parts.documents.has(key)) && !this.#needsVhost(name);
    const previous = this.accountOf(name)?.previous;
    return {
      name,
      state: record.state === 'ready' && !isWhole ? 'incomplete' : record.state,
      limits: this.limitsOf(name),
      grants: this.grantsOf(name),
      full: reachesLimit(record, mark?.storedBytes),
      banned: this.#broker.host.security.revoked({ user: name, address: '' })?.code === 'BANNED',
      team: this.teamOf(name),
      ...(previous && { previousSecretsUntil: previous.until }),
    };
  }

  describe(name: string, { topics, partitions, storedBytes, complete }: AppUsage): App {
    return { ...this.definitionOf(name), usage: { topics: topics.length, partitions, storedBytes, complete } };
  }

  /** Until an app has been created, the rates that its user lacks have their defaults. */
  limitsOf(name: string): AppLimits {
    const {
      state = 'incomplete',
      partitionsMax = null,
      storedBytesMax = null,
    } = this.#parts.apps.get(name)?.record ?? {};
    return {
      ...APP_DEFAULTS,
      ...(state !== 'incomplete' && NO_RATES),
      partitionsMax,
      storedBytesMax,
      ...this.#ratesOf(name),
    };
  }

  grantsOf(name: string): App['grants'] {
    return grantsIn(this.#rulesOf(name));
  }

  teamOf(name: string): string | null {
    const group: string | null = JSON.parse(this.#parts.documents.get(documentKeys.team(name)) ?? 'null');
    return group?.slice(SSO_GROUP.length) ?? null;
  }

  /** Returns the group's name without the prefix that it has in rules. @throws unless it can be a team. */
  checkTeam(team: string | null): string | null {
    if (team === null) return null;
    const group = team.startsWith(SSO_GROUP) ? team.slice(SSO_GROUP.length) : team;
    if (group === '' || !isUserName(SSO_GROUP + group))
      throw invalid('team', `must be the name of a group of the identity provider; it is ${quoteShort(team)}`);
    if (!this.#broker.settings['oidc.issuer'])
      throw invalid('team', 'needs single sign-on, and this node has no oidc.issuer');
    return group;
  }

  /** Call {@link checkTeam} first. */
  async setTeam(name: string, team: string | null): Promise<void> {
    if (team === this.teamOf(name)) return;
    const json = team === null ? null : JSON.stringify(SSO_GROUP + team);
    await this.#broker.writeDocuments(AUTH_NAMESPACE, [{ key: documentKeys.team(name), json }]);
    this.#session.audit('alterApp', 'app', name, { team });
  }

  accountOf(name: string): Account | null {
    return JSON.parse(this.#parts.documents.get(documentKeys.user(name)) ?? 'null');
  }

  /** Throws unless the app can be created or completed. Returns what exists already, and a new app would take over. */
  async check(name: string): Promise<string[]> {
    const broker = this.#broker;
    const { apps } = this.#parts;
    this.#checkName(name);
    if (apps.has(name)) this.requireLive(name);
    else if (apps.size >= APPS_MAX) throw conflict(`the limit of ${APPS_MAX} apps is reached`, 'Delete unused apps.');
    await broker.call({ call: 'alterQuota', change: { client: USER_MARK + name }, validateOnly: true });
    const { topics } = await broker.call({ call: 'topics' });
    const misfit = topics.find((topic) =>
      topic.name === vhostTopicOf(broker.settings, name)
        ? !isTopicOf(name, topic.settings)
        : topic.name === mqttTopicOf(name) && topic.settings.mqttPrefix !== name,
    );
    if (misfit !== undefined)
      throw conflict(`app ${name} needs the topic ${misfit.name}, which has another use`, 'Choose another name.');
    await this.#createMqttTopic(name, true);
    return apps.has(name) ? [] : this.#existing(name, topics);
  }

  /**
   * Call {@link check} first. An account that clients may already use keeps its secrets.
   * @returns whether the account has got `secrets`.
   */
  async create(
    name: string,
    given: Partial<AppLimits>,
    secrets: AppSecrets | { passwordHash: string },
  ): Promise<boolean> {
    const [broker, session] = [this.#broker, this.#session];
    const before = this.#parts.apps.get(name);
    const { partitionsMax, storedBytesMax, ...quota } = { ...this.limitsOf(name), ...given };
    const create = this.accountOf(name) === null;
    const needsSecrets = create || (before?.record.needsSecrets === true && 'password' in secrets);
    const createdAt = before === undefined ? brokerNow() : before.record.createdAt;
    const record = { name, partitionsMax, storedBytesMax, vhostTopic: vhostTopicOf(broker.settings, name), createdAt };
    // Of concurrent requests, only the last to get here can finish, so no other returns its secrets.
    const attempt = secret();
    await this.#write({ ...record, state: 'incomplete', needsSecrets, attempt }, before?.version ?? 0);
    if (create) await disownArchives(broker, name);
    await this.#alterQuota(name, quota);
    await this.#createMqttTopic(name, false);
    if (this.#needsVhost(name)) await putVhost(new Management(await session.client()), name, {});
    const requireTurn = (latest: AppRecord): void => {
      if (latest.attempt !== attempt || latest.state !== 'incomplete')
        throw conflict(
          `another request is creating or deleting app ${name}`,
          'Check the result with "callboard app list".',
        );
    };
    requireTurn((await this.#latest(name)).record);
    if (needsSecrets) await session.call({ call: 'alterUser', name, create, ...secrets });
    await session.call({ call: 'alterAcls', add: this.#neededRules(name), remove: [] });
    await this.#update(name, (latest) => {
      requireTurn(latest);
      return { ...record, state: 'ready' };
    });
    session.audit('createApp', 'app', name, { partitionsMax, storedBytesMax, ...quota });
    return needsSecrets;
  }

  async alter(name: string, change: Partial<AppLimits>): Promise<void> {
    this.requireLive(name);
    const { partitionsMax, storedBytesMax, ...rates } = change;
    if (Object.keys(rates).length > 0) await this.#alterQuota(name, rates);
    await this.#update(name, (latest) => ({
      ...latest,
      ...(partitionsMax !== undefined && { partitionsMax }),
      ...(storedBytesMax !== undefined && { storedBytesMax }),
    }));
    this.#session.audit('alterApp', 'app', name, change);
  }

  /** Its clients lose their access first, so that they create nothing behind the deletion. */
  async delete(name: string, what: { readonly account: boolean; readonly data: boolean }): Promise<void> {
    const [broker, session] = [this.#broker, this.#session];
    await this.checkDeletion(name, what.data);
    await this.#update(name, (latest) => ({ ...latest, state: 'deleting' }));
    await this.setTeam(name, null);
    await removeRules(session, this.#rulesOf(name).filter(isAppRule));
    if (what.account && this.accountOf(name) !== null) await session.call({ call: 'deleteUser', name });
    if (what.data) await deleteData(this.#api, session, name);
    else if (what.account) await disownArchives(broker, name);
    const disowned = this.#actorKeysOf(name).map((key) => ({ key, json: null }));
    if (disowned.length > 0) await broker.writeDocuments(AUTH_NAMESPACE, disowned);
    if (Object.keys(this.#ratesOf(name)).length > 0) await this.#alterQuota(name, NO_RATES);
    await broker.writeDocuments(
      APP_DOCUMENTS,
      [appKey(name), fullKey(name)].map((key) => ({ key, json: null })),
    );
    session.audit('deleteApp', 'app', name, what);
  }

  /** Throws what {@link delete} would. */
  async checkDeletion(name: string, data: boolean): Promise<void> {
    if (name === this.#session.principal.user) throw invalid('name', 'is the app that asks for its deletion');
    this.#stored(name);
    const plugins = this.#actorKeysOf(name).length > 0 ? await (await this.#session.admin()).listPlugins() : [];
    const actors = plugins.find(({ app }) => app === name)?.name;
    if (actors !== undefined)
      throw conflict(
        `the actors ${actors} belong to app ${name}`,
        `Remove the plugin first, or give it to another app with "callboard plugin add --app NAME --adopt".`,
      );
    if (data) await checkDataUnprotected(this.#api, name);
  }

  isAdministrator(name: string): boolean {
    return this.accountOf(name)?.admin === true || splitList(this.#broker.settings['auth.superusers']).includes(name);
  }

  requireLive(name: string): void {
    if (this.#stored(name).record.state === 'deleting')
      throw conflict(`the deletion of app ${name} has not finished`, 'Delete it again first.');
  }

  #checkName(name: string): void {
    const { settings, host } = this.#broker;
    if (!host.security.enabled)
      throw new ApiError(400, 'INVALID_REQUEST', 'apps need logins, and this node has none', {
        hint: 'Start every node with auth.enabled.',
      });
    if (!isAppName(name)) throw invalid('name', `${APP_NAME_RULE}; it is ${quoteShort(name)}`);
    const topics = (['mqtt.topic', 'amqp.topic', 'mqtt.eventsTopic', 'alerts.topic'] as const).map(
      (key) => settings[key],
    );
    if (['callboard', 'plugin', 'business', ...topics].some((topic) => topic.split('.')[0] === name))
      throw invalid('name', `cannot be ${name}, because the broker's own topics or groups start with it`);
    if (this.isAdministrator(name)) throw invalid('name', `cannot be ${name}, because that user is an administrator`);
  }

  async #existing(name: string, topics: readonly Topic[]): Promise<string[]> {
    // Another app's file may have a grant for this one before it exists.
    const hasRules = this.#rulesOf(name).some(({ declaredBy }) => declaredBy !== 'app');
    return [
      ...(this.accountOf(name) !== null || hasRules ? [`user ${name}`] : []),
      ...(this.#hasVhost(name) ? [`virtual host ${name}`] : []),
      ...(await presentUses(
        this.#api,
        this.#session,
        name,
        topics.map((topic) => topic.name),
      )),
      // Other rules keep working, but the MQTT names move to a topic that needs a right of its own.
      ...rulesOfOthers(
        this.#parts.rules.filter(({ type }) => type === 'mqtt'),
        name,
      ),
    ];
  }

  /** Like the broker's own topic. One partition keeps a publisher's order across names. */
  async #createMqttTopic(name: string, validateOnly: boolean): Promise<void> {
    if (this.#broker.settings['mqtt.enabled'] === false) return;
    const [, preset] = mqttOptionsOf(this.#broker.settings, BATCH_BYTES_MAX).presets[0] ?? [];
    await this.#broker.ask('catalog', {
      type: 'create',
      name: mqttTopicOf(name),
      partitions: 1,
      settings: { ...preset, mqttPrefix: name },
      mappedBy: { user: '(node)', address: '', internal: true },
      onDemand: true,
      ignoresAppLimit: true,
      validateOnly,
    });
  }

  #alterQuota(name: string, rates: Partial<AppLimits>): Promise<unknown> {
    const change = { client: USER_MARK + name, ...rates };
    return this.#broker.ask('catalog', { type: 'alterQuota', change, validateOnly: false });
  }

  /** Retries, because the controller's marks also change the record's version. */
  async #update(name: string, change: (latest: AppRecord) => AppRecord): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const { record, version, mark } = await this.#latest(name);
      const next = change(record);
      try {
        return await this.#write(next, version, !reachesLimit(next, mark?.storedBytes));
      } catch (error) {
        if (!(error instanceof CallboardError && error.code === 'VERSION_CONFLICT') || attempt === WRITE_ATTEMPTS)
          throw error;
      }
    }
  }

  async #write(record: AppRecord, ifVersion: number, dropsMark = false): Promise<void> {
    await this.#broker.writeDocuments(APP_DOCUMENTS, [
      { key: appKey(record.name), json: JSON.stringify(record), ifVersion },
      ...(dropsMark ? [{ key: fullKey(record.name), json: null }] : []),
    ]);
  }

  async #latest(name: string): Promise<StoredApp> {
    return this.#stored(name, await readApps(this.#broker));
  }

  #stored(name: string, apps = this.#parts.apps): StoredApp {
    const stored = apps.get(name);
    if (stored === undefined) throw notFound(`app ${name}`);
    return stored;
  }

  /** The documents that give keyed actors to the app. */
  #actorKeysOf(name: string): string[] {
    const owned = ([key, json]: [string, string]): boolean => key.startsWith(ownerKey('')) && JSON.parse(json) === name;
    return [...this.#parts.documents].filter(owned).map(([key]) => key);
  }

  #rulesOf(name: string): StoredRule[] {
    return this.#parts.rules.filter(({ user }) => user === name);
  }

  #ratesOf(name: string): Omit<Quota, 'client'> {
    const { client: _, ...rates } = this.#parts.quotas.find(({ client }) => client === USER_MARK + name) ?? {
      client: null,
    };
    return rates;
  }

  #hasVhost(name: string): boolean {
    return this.#parts.documents.has(`vhost/${name}`) || splitList(this.#broker.settings['amqp.vhosts']).includes(name);
  }

  /** The MQTT rules come together with the MQTT topic. Without it, no limit would count the app's MQTT messages. */
  #neededRules(name: string): AclRule[] {
    const hasMqtt = this.#broker.settings['mqtt.enabled'] !== false;
    return ownRules(name).filter(({ type }) => hasMqtt || (type !== 'mqtt' && type !== 'mqttClient'));
  }

  #needsVhost(name: string): boolean {
    return this.#broker.settings['amqp.enabled'] !== false && !this.#hasVhost(name);
  }
}
