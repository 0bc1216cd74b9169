/** The application of one seed: its load, its consumers and their targets, and what the operator has done to each. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import mqtt from 'mqtt';
import type pg from 'pg';
import type { Client } from '../../../src/client/index.ts';
import { ignore } from '../stock-clients/client.ts';
import { until } from '../until.ts';
import { Crash, connectTo, QUEUE_SETTINGS, type RunningClient, startClient } from './clients.ts';
import {
  ALL_TOPICS,
  APP,
  CONSUMERS,
  type Consumer,
  consumerNamed,
  isComponent,
  isConnector,
  isPlugin,
  PARTITIONS,
} from './consumers.ts';
import { type Layout, settingsOf } from './layout.ts';
import { Ledger, type Sent } from './ledger.ts';
import { ROLES, type Role, Site } from './site.ts';
import { Link, type Targets } from './targets.ts';
import type { Violation } from './violations.ts';

/** A reason for which a consumer does no work. */
export type Hold = 'stopped' | 'paused' | 'removed' | 'unreachable';

export interface Condition {
  readonly holds: Set<Hold>;
  /** The id of the first message that was sent after the latest hold began. */
  heldFrom: number;
  /** The sources that its definition names now. */
  sources: readonly string[];
  /** Since when nothing keeps its offsets from expiring. */
  absentSince: number | null;
  /** When its client was last stopped. */
  stoppedAt?: number;
  /** It may have no offsets, so `keepUnconsumed` may not spare its messages. */
  mayLackOffsets: boolean;
  /** Its queue, session or subscription is gone, and the application has to create it again. */
  isDetached: boolean;
  /** The operator has changed or deleted its stored state. */
  mayLoseState: boolean;
  /** A forced promotion may have made it count a message twice, but must not make it omit one. */
  mayMiscount: boolean;
  /** The operator has left it in a state in which it may refuse to run, if its status says so. */
  mayRefuseToRun: boolean;
  /** It fails on the special messages from this id on. */
  failsFrom: number;
  /** The message on which its client crashes. */
  poison?: { readonly id: number; crashesLeft: number } | undefined;
}

export interface Sending {
  /** Default: none, except in the topic `reminders`. */
  readonly delayMs?: number;
  /** The acknowledged message of the same key that was sent before it. */
  readonly follows?: Sent | undefined;
}

const LOAD_PAUSE_MS = 200;
const SEND_MS_MAX = 20_000;
const CLOSE_MS_MAX = 10_000;
/** The lease of a worker that is going to crash, since its messages return only when their leases end. */
const SHORT_LEASE_MS = 1_000;
/** An actor that only gets a message at the start, so that later ones do not overwrite what a step did to it. */
export const IDLE_KEY = 'idle';
export const TABLES = ['orders', 'orders_v2'] as const;
/** They reach every partition. */
export const KEYS = ['k0', 'k1', 'k2', 'k3', 'k4', 'k5'];

/** What the rules of each of {@link ROLES} allow. */
const EVERYTHING = [
  ...(['topic', 'group', 'transaction', 'mqttClient', 'queue', 'exchange'] as const).map((type) => ({
    type,
    name: '*',
  })),
  { type: 'mqtt', name: '#' } as const,
];

const patiently = (work: Promise<unknown> | undefined, ms: number) =>
  Promise.race([work?.catch(ignore), sleep(ms, undefined, { ref: false })]);

const abandon = (client: Client) => client.close({ signal: AbortSignal.timeout(100) }).catch(ignore);

/** A node that is starved of CPU time misses the fixed timeouts of clients, above all while it loads its modules. */
const persist = (what: string, start: () => Promise<unknown>) =>
  until(what, start, { accept: () => true, retryErrors: true, timeoutMs: 120_000 });

export class Application {
  /** The site that the application uses. */
  site: Site;
  /** The second site, if there is one. It has the mirror, except during a switch. */
  standby: Site | undefined;
  readonly ledger = new Ledger();
  readonly violations: Violation[] = [];
  readonly links = new Map<string, Link>();
  /** The topics that exist, with their numbers of partitions. */
  topics = new Map<string, number>();
  tieredTopics = new Set<string>();
  table: string = TABLES[0];
  /** How many numbers that commands reported were compared with the ledger. */
  comparisons = 0;
  /** How many commands the app's user has carried out. */
  commandsOfApp = 0;
  /** With which the web service answers a message that it cannot handle. */
  refusalStatus = 422;
  /** How far the timestamps of the load's messages are behind. */
  producerLagMs = 0;
  /** The administrator's client. */
  client!: Client;
  readonly #targets: Targets;
  /** The schema in PostgreSQL and the prefix in Mosquitto. */
  readonly #space = `seed_${randomBytes(6).toString('hex')}`;
  readonly #conditions = new Map<string, Condition>();
  readonly #clients = new Map<string, RunningClient>();
  /** The consumers whose clients have crashed, and are not closed yet. */
  readonly #crashed = new Set<Consumer>();
  readonly #sending = new Set<Promise<unknown>>();
  readonly #cleanups: (() => unknown)[] = [];
  #sender!: Client;
  #producer!: ReturnType<Client['producer']>;
  #jobs: { add(name: 'send', data: { id: number }, options: { delayMs?: number }): Promise<unknown> } | undefined;
  #database!: pg.Client;
  #reading: Promise<void> | undefined;
  #load: NodeJS.Timeout | undefined;

  constructor(layout: Layout, targets: Targets) {
    this.site = new Site(layout);
    this.standby = layout.hasStandby ? new Site(layout, 'B') : undefined;
    this.#targets = targets;
    for (const { name, sources } of CONSUMERS) {
      const doubts = { mayLackOffsets: false, isDetached: false, mayLoseState: false, mayRefuseToRun: false };
      this.#conditions.set(name, {
        holds: new Set(),
        sources,
        absentSince: null,
        heldFrom: 0,
        failsFrom: 0,
        mayMiscount: false,
        ...doubts,
      });
    }
  }

  async start(): Promise<void> {
    await Promise.all([this.site.start(), this.standby?.start(), this.#startTargets()]);
    await this.#addUsers();
    await this.#connect();
    this.#cleanups.push(() => this.#disconnect());
    const create = (name: string, partitions: number, settings: object) =>
      persist(`the topic ${name}`, () =>
        this.client.admin().createTopic(name, { partitions, settings, ifNotExists: true }),
      );
    await Promise.all([
      // The ledger reads this topic, so it must not follow a default that a step shortens.
      create('effects', 1, { retentionMs: -1 }),
      ...ALL_TOPICS.map((name) => create(name, PARTITIONS, settingsOf(this.site.layout, name))),
    ]);
    // The job queue comes from a file at first. The client creates it again after a step has deleted it.
    const queues = [{ name: 'shop.mails', topics: ['shop.mails'], settings: { ...QUEUE_SETTINGS, jobs: true } }];
    await this.#setUp(['apply', '-', '--yes'], JSON.stringify({ queues }));
    await this.refreshTopics();
    this.#readEffects().catch(ignore);
    await Promise.all([this.installComponents(this.site), this.reconnect()]);
  }

  async #addUsers(): Promise<void> {
    for (const role of ROLES) {
      const login = this.site.loginOf(role);
      if (login?.user !== role) continue;
      await this.#setUp(['user', 'add', role, '--password-stdin'], login.password);
      await this.allowEverything(role);
    }
    if (!this.site.layout.isApp) return;
    // An app that adopts a user keeps its password.
    await this.#setUp(['user', 'add', APP, '--password-stdin'], this.site.loginOf(APP)?.password);
    await this.#setUp(['app', 'create', APP, '--adopt']);
  }

  async allowEverything(user: Role): Promise<void> {
    await using client = await connectTo(this.site);
    const rules = EVERYTHING.map((resource) => ({ user, action: 'all' as const, ...resource }));
    await persist(`the rules of ${user}`, () => client.access().addRules(rules));
  }

  async #setUp(command: readonly string[], input = ''): Promise<void> {
    await until(`callboard ${command.join(' ')}`, () => this.site.cli(command, input), {
      // An attempt that has timed out may have taken effect.
      accept: ({ status, text }) => status === 'done' || /exists/.test(text),
    });
  }

  /** Gives the site the plugins and connectors that it lacks. */
  async installComponents(site: Site): Promise<void> {
    await using client = await connectTo(site);
    const admin = client.admin();
    this.writeConnectors(site);
    const addPlugin = async ({ name }: Consumer) =>
      (await admin.listPlugins()).some((one) => one.name === name) || admin.addPlugin(`${name}.ts`);
    await Promise.all([
      persist('the connectors', () => admin.reloadConnectors()),
      ...CONSUMERS.filter(isPlugin).map((one) => persist(`the plugin ${one.name}`, () => addPlugin(one))),
    ]);
  }

  async #connect(): Promise<void> {
    this.client = await connectTo(this.site);
    await this.#connectProducer();
  }

  async #connectProducer(): Promise<void> {
    this.#sender = await connectTo(this.site, this.site.loginOf('producer'));
    this.#producer = this.#sender.producer({ onError: ignore });
    this.#jobs = undefined;
  }

  /** A client gives up when its login is refused. */
  async restartProducer(): Promise<void> {
    await abandon(this.#sender);
    await persist('the producer', () => this.#connectProducer());
  }

  async #disconnect(): Promise<void> {
    await Promise.all([this.client, this.#sender].map(abandon));
  }

  /** Stops the load and all clients. If their site is down, they do not wait for it. */
  async leave(): Promise<void> {
    const paused = this.pauseLoad();
    if (!this.site.isDown) await paused;
    await Promise.all(CONSUMERS.map((consumer) => this.stopClient(consumer)));
    await Promise.all([this.#disconnect(), paused]);
  }

  /** After {@link leave}. What the plugins have done counts only if this site has their reports. */
  async enter(site: Site): Promise<void> {
    if (site !== this.site) this.standby = this.site;
    this.site = site;
    await this.#connect();
    await this.refreshTopics();
    for (const plugin of CONSUMERS.filter(isPlugin)) this.ledger.startOver(plugin);
    // Each site has an archive of its own.
    for (const message of ALL_TOPICS.flatMap((topic) => this.ledger.messagesOf(topic)))
      message.archiving = message.isStored ? 'due' : 'excused';
    this.#readEffects().catch(ignore);
  }

  async stop(): Promise<void> {
    clearInterval(this.#load);
    await Promise.all([...this.#clients.values()].map((client) => patiently(client.close(), CLOSE_MS_MAX)));
    await Promise.allSettled(this.#cleanups.map(async (cleanup) => cleanup()));
    await Promise.all([this.site.stop(), this.standby?.stop()]);
  }

  conditionOf({ name }: Consumer): Condition {
    return this.#conditions.get(name) as Condition;
  }

  /** Whether nothing that the operator has done keeps the consumer from handling messages. */
  isWorking(consumer: Consumer): boolean {
    const { holds, isDetached } = this.conditionOf(consumer);
    return holds.size === 0 && !isDetached;
  }

  report(kind: Violation['kind'], subject: string, text: string): void {
    if (!this.violations.some((one) => one.kind === kind && one.subject === subject))
      this.violations.push({ kind, subject, text });
  }

  async refreshTopics(): Promise<void> {
    const topics = await this.client.admin().listTopics({ timeoutMs: 60_000 });
    this.topics = new Map(topics.map(({ name, partitions }) => [name, partitions.length]));
    this.tieredTopics = new Set(topics.filter(({ settings }) => settings.tiered).map(({ name }) => name));
  }

  /** Sends one message to each of the topics in turn, until {@link pauseLoad}. */
  startLoad(topics: readonly string[]): void {
    let turn = this.ledger.size;
    this.#load ??= setInterval(() => void this.send(topics[turn++ % topics.length] as string), LOAD_PAUSE_MS);
  }

  async pauseLoad(): Promise<void> {
    clearInterval(this.#load);
    this.#load = undefined;
    await Promise.all(this.#sending);
  }

  /** Returns the message if it was acknowledged. */
  async send(topic: string, key?: string, { delayMs, follows }: Sending = {}): Promise<Sent | undefined> {
    if (!this.topics.has(topic)) return undefined;
    const message = this.ledger.open(topic, key, follows);
    const stored = this.#store(message, delayMs).then(() => (message.isAcknowledged = true));
    const sending = patiently(stored, SEND_MS_MAX);
    this.#sending.add(sending);
    await sending;
    this.#sending.delete(sending);
    return message.isAcknowledged ? message : undefined;
  }

  async #store({ id, topic, key, isSpecial }: Sent, givenDelayMs: number | undefined): Promise<unknown> {
    if (topic === 'shop.mails') {
      this.#jobs ??= this.#sender.jobs<{ send(data: { id: number }): void }>('shop.mails', {
        settings: QUEUE_SETTINGS,
        onError: ignore,
      });
      return this.#jobs.add('send', { id }, givenDelayMs === undefined ? {} : { delayMs: givenDelayMs });
    }
    const message = { topic, key, value: JSON.stringify({ id }), timestamp: Date.now() - this.producerLagMs };
    const delayMs = givenDelayMs ?? (topic !== 'shop.reminders' ? undefined : isSpecial ? '1d' : 100);
    return delayMs === undefined ? this.#producer.send(message) : this.#sender.schedule(message, { delayMs });
  }

  /** Writes the definitions of the connectors to the nodes' settings file. */
  writeConnectors(site = this.site): void {
    const address = (name: string) => `127.0.0.1:${this.links.get(name)?.port}`;
    const url = this.#targets.postgres.url.replace(/127\.0\.0\.1:\d+/, address('db'));
    const targets: Record<string, object> = {
      db: { postgres: { url, table: `${this.#space}.${this.table}` } },
      hook: { http: { url: `http://${address('hook')}/`, keyed: true } },
      uplink: { mqtt: { url: `mqtt://${address('uplink')}`, remotePrefix: this.#space } },
    };
    const defined = CONSUMERS.filter((one) => isConnector(one) && !this.conditionOf(one).holds.has('removed'));
    const definitions = defined.map((one) => [
      one.name,
      { from: { topic: this.conditionOf(one).sources }, to: targets[one.name], backoff: '100ms..500ms' },
    ]);
    site.writeConnectors(Object.fromEntries(definitions));
  }

  async stopClient(consumer: Consumer): Promise<void> {
    if (this.#clients.has(consumer.name)) this.conditionOf(consumer).stoppedAt = performance.now();
    await patiently(this.#clients.get(consumer.name)?.close(), this.site.isDown ? CLOSE_MS_MAX / 10 : CLOSE_MS_MAX);
    this.#clients.delete(consumer.name);
    this.#crashed.delete(consumer);
  }

  /** Starts the clients that should run, and restarts those that have crashed or lost their queue, session or topic. */
  async reconnect(): Promise<void> {
    const reconnections = CONSUMERS.filter((one) => !isComponent(one)).map(async (consumer) => {
      const condition = this.conditionOf(consumer);
      if (condition.holds.has('stopped') || !consumer.sources.every((topic) => this.topics.has(topic))) return;
      if (condition.isDetached || this.#crashed.has(consumer)) await this.stopClient(consumer);
      const start = () => this.#startClient(consumer).catch((error) => this.#followHint(consumer, error));
      if (!this.#clients.has(consumer.name)) await persist(`the client ${consumer.name}`, start);
      // A session, an AMQP queue or a share group gets only the messages that are sent while it has the topic.
      if (condition.isDetached && ['mqtt', 'amqp', 'share'].includes(consumer.kind)) this.ledger.excuse(consumer);
      if (condition.isDetached && consumer.kind === 'jobs') this.#jobs = undefined;
      condition.isDetached = false;
    });
    await Promise.all(reconnections);
  }

  /** A job queue that was deleted refuses to run its old jobs again, and names a command that starts it after them. */
  async #followHint(consumer: Consumer, error: { hint?: string }): Promise<void> {
    const command = /"callboard (queue create .*)"/.exec(error.hint ?? '')?.[1];
    if (command === undefined) throw error;
    await this.site.cli(command.split(' '));
    this.ledger.excuse(consumer);
    await this.#startClient(consumer);
  }

  async #startClient(consumer: Consumer): Promise<void> {
    const failedOnce = new Set<number>();
    const condition = this.conditionOf(consumer);
    const hasCrashed = () => this.#crashed.has(consumer);
    const handle = (value: unknown): void => {
      const id = (value as { id?: number } | null)?.id ?? -1;
      if (!hasCrashed() && condition.poison?.id === id && condition.poison.crashesLeft-- > 0)
        this.#crashed.add(consumer);
      if (hasCrashed()) throw new Crash();
      const needsRetry = consumer.deadLetters !== undefined && id % 3 === 0 && !failedOnce.has(id);
      failedOnce.add(id);
      if (needsRetry || this.#failsOn(consumer, id)) throw new Error(`cannot handle message ${id}`);
      const overtaken = this.ledger.overtakenBy(consumer, id);
      if (overtaken)
        this.report('out of order', consumer.name, `it got message ${id} before ${overtaken.id}, of the same key`);
      this.ledger.handle(consumer, id);
    };
    const setup = { handle, hasCrashed, ...(condition.poison && { leaseMs: SHORT_LEASE_MS }) };
    this.#clients.set(consumer.name, await startClient(this.site, consumer, setup));
  }

  #failsOn(consumer: Consumer, id: number): boolean {
    const isSpecial = consumer.deadLetters !== undefined && this.ledger.entry(consumer, id)?.needsOperator === true;
    return isSpecial && id >= this.conditionOf(consumer).failsFrom;
  }

  async deleteDatabaseOffsets(): Promise<void> {
    await this.#database.query(`DELETE FROM ${this.#space}.callboard_offsets`);
  }

  async alterTable(change: string): Promise<void> {
    await this.#database.query(`ALTER TABLE ${this.#space}.${this.table} ${change}`);
  }

  /** Returns the function that puts the tables back. The rows that this removes are owed again. */
  async backUpDatabase(): Promise<() => Promise<void>> {
    const tables = [...TABLES, 'callboard_offsets'].map((table) => `${this.#space}.${table}`);
    const atOnce = (statement: (table: string) => string) =>
      this.#database.query(`LOCK ${tables.toReversed()}; ${tables.map(statement).join(';')}`);
    await atOnce((table) => `CREATE TABLE ${table}_saved AS TABLE ${table}`);
    return async () => {
      await this.#reading;
      const putBack = (table: string) =>
        `DELETE FROM ${table}; INSERT INTO ${table} TABLE ${table}_saved; DROP TABLE ${table}_saved`;
      await atOnce(putBack);
      await this.#reading;
      this.ledger.startOver(consumerNamed('db'));
      await this.readTables();
    };
  }

  /** Enters the rows that the connector `db` has written since the last call. */
  readTables(): Promise<void> {
    this.#reading ??= this.#readTables().finally(() => {
      this.#reading = undefined;
    });
    return this.#reading;
  }

  async #readTables(): Promise<void> {
    const db = consumerNamed('db');
    const all = TABLES.map((table) => `SELECT id FROM ${this.#space}.${table}`).join(' UNION ALL ');
    const { rows } = await this.#database.query(`SELECT id::int, count(*)::int FROM (${all}) rows GROUP BY id`);
    for (const { id, count } of rows)
      while ((this.ledger.entry(db, id)?.handled ?? count) < count) this.ledger.handle(db, id);
  }

  /** Enters what the plugins report, and checks that their state counts each payment that they handle. */
  async #readEffects(): Promise<void> {
    const [counts, distinct] = [new Map<string, number>(), new Map<string, number>()];
    for await (const message of this.client.reader({ topic: 'effects', from: 'begin' })) {
      const { consumer: name, id, key, count } = JSON.parse(String(message.text()));
      const [consumer, before] = [consumerNamed(name), counts.get(`${name} ${key}`) ?? 0];
      counts.set(`${name} ${key}`, count);
      const { mayLoseState, mayMiscount } = this.conditionOf(consumer);
      const entry = this.ledger.entry(consumer, id);
      const isNew = entry?.handled === 0 && entry.message.isStored;
      const least = (distinct.get(`${name} ${key}`) ?? 0) + Number(isNew);
      distinct.set(`${name} ${key}`, least);
      if (!mayLoseState && (mayMiscount ? isNew && count < least : count !== before + 1))
        this.report(
          'wrong state',
          name,
          `the count of key ${key} went from ${before} to ${count} at message ${id} of ${this.ledger.size}`,
        );
      this.ledger.handle(consumer, id);
    }
  }

  async #startTargets(): Promise<void> {
    const { postgres, mosquittoPort } = this.#targets;
    this.#database = await postgres.connect();
    this.#cleanups.push(() => this.#database.end());
    const tables = TABLES.map((table) => `CREATE TABLE ${this.#space}.${table} (id int)`);
    await this.#database.query([`CREATE SCHEMA ${this.#space}`, ...tables].join(';'));

    const subscriber = await mqtt.connectAsync(`mqtt://127.0.0.1:${mosquittoPort}`, { keepalive: 0 });
    this.#cleanups.push(() => subscriber.endAsync(true));
    subscriber.on('error', ignore).on('message', (_name, payload) => {
      this.ledger.handle(consumerNamed('uplink'), JSON.parse(String(payload) || '{}').id);
    });
    await subscriber.subscribeAsync(`${this.#space}/#`, { qos: 1 });

    const hook = consumerNamed('hook');
    const service = createServer(async (request, response) => {
      const body = await request.toArray().catch(() => []);
      const ids: number[] = JSON.parse(String(Buffer.concat(body)) || '[]').map((value: Sent | null) => value?.id);
      if (ids.some((id) => this.#failsOn(hook, id))) response.statusCode = this.refusalStatus;
      else for (const id of ids) this.ledger.handle(hook, id);
      response.end();
    });
    await once(service.listen(0, '127.0.0.1'), 'listening');
    this.#cleanups.push(() => service.close());

    const ports = { db: postgres.port, uplink: mosquittoPort, hook: (service.address() as AddressInfo).port };
    for (const [name, port] of Object.entries(ports)) {
      const link = await new Link(port).open();
      this.links.set(name, link);
      this.#cleanups.push(() => link.close());
    }
  }
}
