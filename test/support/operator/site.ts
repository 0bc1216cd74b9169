/** The nodes of one seed, and the entrances through which an operator reaches them. */
import { randomUUID } from 'node:crypto';
import { cpSync, lstatSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { Admin } from '@platformatic/kafka';
import { EXIT } from '../../../src/cli/exit.ts';
import { CallboardError, type Client, type DestructiveOptions } from '../../../src/client/index.ts';
import { sumOfImpacts } from '../../../src/model/operations/dependents.ts';
import type { Impact } from '../../../src/model/operations/impact.ts';
import { newUndoId } from '../../../src/model/operations/undo.ts';
import type { DestructiveCallName, ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import type { Wire } from '../kafka/wire.ts';
import { callboard, freePort, TestNode } from '../node.ts';
import { PASSWORD } from '../secure-node.ts';
import { connectTo } from './clients.ts';
import { APP, type Consumer, isAppsName } from './consumers.ts';
import { hasAccounts, type Layout } from './layout.ts';
import { connectWire } from './share-consumer.ts';

export interface Login {
  readonly user: string;
  readonly password: string;
}

/** How a request of the native protocol is made. */
export interface Mode {
  readonly isDryRun: boolean;
  /** It may go ahead without an undo. */
  readonly isFinal: boolean;
}

export interface Response {
  /** `unknown` if the command has failed in a way that does not tell whether it took effect. */
  readonly status: 'done' | 'refused' | 'unknown';
  /** The output, or the error and its hint. */
  readonly text: string;
  /** The last line of the output. */
  readonly json?: unknown;
}

export type ClientCall = (
  admin: ReturnType<Client['admin']>,
  options: DestructiveOptions,
  client: Client,
) => Promise<unknown>;
/** Builds the requests of one command, such as one for each part of a queue. The client serves to look up their ids. */
export type BareRequests = (
  client: Client,
) => RequestOf<DestructiveCallName>[] | Promise<RequestOf<DestructiveCallName>[]>;

/** `wire` opens a raw connection, for the calls that the Kafka client lacks. */
export type KafkaCall = (admin: Admin, wire: () => Promise<Wire>) => Promise<unknown>;

/** The application's users, apart from the app's. Rules give them every right, except those on the cluster. */
export const ROLES = ['producer', 'consumer'] as const;
export type Role = (typeof ROLES)[number] | typeof APP;

/** The scan for expired offsets runs ten times in this period, and a lower live value counts only from the next scan. */
export const OFFSET_RETENTION_MS = 30_000;

export const FAILURE_TIMEOUT_MS = 20_000;

const UPLOAD_INTERVAL_MS = 1_000;
/** For each shard. */
export const LITTLE_MEMORY_MIB = 256;
const COMMAND_TIMEOUT_MS = 120_000;

const TRANSIENT = /(?<!UNDO_)UNAVAILABLE|NOT_LEADER|NOT_COORDINATOR|TIMED_OUT|DISCONNECTED|NOT_CONTROLLER/;

function lastJson(text: string): unknown {
  try {
    return JSON.parse(text.trim().split('\n').at(-1) ?? '');
  } catch {
    return undefined;
  }
}

/** The Kafka client nests the broker's errors. */
const causesOf = (error: Error & { errors?: Error[] }): Error[] => [
  error,
  ...[...(error.errors ?? []), ...(error.cause instanceof Error ? [error.cause] : [])].flatMap(causesOf),
];

/** Some calls report a refusal inside a successful reply. */
function refusalIn(reply: ReplyOf<DestructiveCallName>): Response | undefined {
  if (reply.call === 'amqp' && reply.json.includes('"replyCode"')) return { status: 'refused', text: reply.json };
  for (const part of 'parts' in reply ? reply.parts : [])
    if ('fault' in part && part.fault) return failureOf(CallboardError.from(part.fault));
  return undefined;
}

function failureOf({ code, message, hint = '' }: CallboardError): Response {
  return { status: TRANSIENT.test(code) ? 'unknown' : 'refused', text: `${code}: ${message} ${hint}` };
}

const doneWith = (impact: Impact | undefined): Response => ({ status: 'done', text: '', json: { impact } });

/** Leaves out the socket with which a node locks its folder, and the file by which it would detect the copy. */
function copyFolder(from: string, to: string): void {
  rmSync(to, { recursive: true, force: true });
  cpSync(from, to, {
    recursive: true,
    filter: (path) => !lstatSync(path).isSocket() && !path.endsWith('remote.owner'),
  });
}

export class Site {
  readonly nodes: TestNode[] = [];
  readonly folder = mkdtempSync(join(tmpdir(), 'callboard-operator-'));
  /** The administrator's. */
  readonly login: Login | undefined;
  readonly addresses = { mqtt: [] as string[], amqp: [] as string[], rabbitmq: [] as string[] };
  readonly layout: Layout;
  /** As the transcript calls it. */
  readonly name: string;
  isDown = false;
  /** It has topics from a backup or snapshot, which no reversal has replaced yet. */
  isRestored = false;
  readonly #settingsFile = join(this.folder, 'callboard.yaml');
  readonly #objects = join(this.folder, 'objects');
  /** The remote store: a symbolic link to the objects. */
  readonly #store = join(this.folder, 'store');

  constructor(layout: Layout, name = 'A') {
    this.name = name;
    this.layout = layout;
    this.login = hasAccounts(layout) ? { user: 'admin', password: PASSWORD } : undefined;
  }

  async start(): Promise<void> {
    const { isCluster, shards, shortage } = this.layout;
    mkdirSync(this.#objects);
    this.setStoreDown(false);
    this.writeConnectors({});
    const peers = isCluster ? await Promise.all([1, 2, 3].map(() => freePorts(shards))) : [0];
    const starts = peers.map(async (peer, index) => {
      const [mqtt, amqp, rabbitmq] = [await freePort(), await freePort(), await freePort()];
      this.addresses.mqtt[index] = `127.0.0.1:${mqtt}`;
      this.addresses.amqp[index] = `127.0.0.1:${amqp}`;
      this.addresses.rabbitmq[index] = `127.0.0.1:${rabbitmq}`;
      const flags = ['--config', this.#settingsFile, '--mqtt-port', mqtt, '--amqp-port', amqp];
      flags.push('--amqp-management-port', rabbitmq);
      if (shortage === 'memory') flags.push('--memory', `${shards * LITTLE_MEMORY_MIB}MiB`);
      if (isCluster) {
        flags.push('--cluster-port', peer, '--cluster-advertised', `127.0.0.1:${peer}`);
        flags.push('--cluster-join', peers.map((port) => `127.0.0.1:${port}`).join());
      }
      this.nodes[index] = await TestNode.start({ shards, flags: flags.map(String) });
    });
    for (const result of await Promise.allSettled(starts)) if (result.status === 'rejected') throw result.reason;
  }

  /** Without accounts there is no login. With a standby, everything runs as the administrator, whom both sites know. */
  loginOf(role: Role): Login | undefined {
    return this.login && !this.layout.hasStandby ? { user: role, password: PASSWORD } : this.login;
  }

  roleOf({ name }: Consumer): Role {
    return this.layout.isApp && isAppsName(name) ? APP : 'consumer';
  }

  /** A link to itself fails every access with an error that may pass, as a mount does whose server is gone. */
  setStoreDown(isDown: boolean): void {
    symlinkSync(isDown ? this.#store : this.#objects, `${this.#store}.new`);
    renameSync(`${this.#store}.new`, this.#store);
  }

  async kill(): Promise<void> {
    this.isDown = true;
    await Promise.all(this.nodes.map((node) => node.kill()));
  }

  /** Copies the disks of all nodes, and the store, at one moment. */
  async takeSnapshot(): Promise<void> {
    this.signal('SIGSTOP');
    // The signal takes a moment to reach every thread.
    await sleep(200);
    for (const [index, { data }] of this.nodes.entries()) copyFolder(data, join(this.folder, `snapshot-${index}`));
    copyFolder(this.#objects, `${this.#objects}-snapshot`);
    this.signal('SIGCONT');
  }

  signal(name: NodeJS.Signals): void {
    for (const { pid } of this.nodes) process.kill(pid, name);
  }

  async startAgain(disks: 'intact' | 'empty' | 'snapshot' = 'intact'): Promise<void> {
    if (disks === 'snapshot') copyFolder(`${this.#objects}-snapshot`, this.#objects);
    for (const [index, { data }] of this.nodes.entries())
      if (disks === 'snapshot') copyFolder(join(this.folder, `snapshot-${index}`), data);
      else if (disks === 'empty') rmSync(data, { recursive: true, force: true });
    await Promise.all(this.nodes.map((node) => node.startAgain()));
    this.isDown = false;
  }

  /** Replaces the connectors in the settings file that all nodes share. */
  writeConnectors(connectors: object): void {
    const settings = {
      'plugin.folder': join(import.meta.dirname, 'plugins'),
      // On a busy machine, a handler can miss the default deadline, and a node can seem to have failed.
      'plugin.deadlineMs': 30_000,
      'plugin.stallMs': 10_000,
      ...(this.layout.isCluster && {
        'cluster.failureTimeoutMs': FAILURE_TIMEOUT_MS,
        'cluster.token': `${PASSWORD}-of-the-cluster`,
      }),
      ...(this.login && { 'auth.enabled': true, 'admin.password': PASSWORD }),
      'remote.url': pathToFileURL(this.#store).href,
      'remote.intervalMs': UPLOAD_INTERVAL_MS,
      // A switch of sites leaves the groups without members for a while.
      ...(!this.layout.hasStandby && { 'groups.offsetRetentionMs': OFFSET_RETENTION_MS }),
      'groups.initialRebalanceMs': 0,
      'topics.autoCreate': false,
      'topics.partitions': 2,
      'rocketmq.enabled': false,
      'log.level': 'warn',
      connectors,
    };
    writeFileSync(`${this.#settingsFile}.new`, JSON.stringify(settings));
    renameSync(`${this.#settingsFile}.new`, this.#settingsFile);
  }

  get servers(): string[] {
    return this.nodes.map(({ server }) => server);
  }

  get brokers(): string[] {
    return this.nodes.map(({ kafka }) => kafka);
  }

  async cli(args: readonly string[], input = '', login = this.login): Promise<Response> {
    const env = {
      CALLBOARD_ADMIN: this.adminUrl,
      ...(login && { CALLBOARD_USER: login.user, CALLBOARD_PASSWORD: login.password }),
      ...(this.login && { CALLBOARD_SOURCE_PASSWORD: PASSWORD, CALLBOARD_SCHEMAS_PASSWORD: PASSWORD }),
    };
    const options = { server: this.servers.join(), env, input, isInProcess: true };
    const { code, stdout, stderr } = await callboard(args, options);
    if (code === EXIT.ok) return { status: 'done', text: stdout.trim(), json: lastJson(stdout) };
    const text = (stderr.includes('"error"') ? stderr : stdout + stderr).trim();
    const isRefused = (code === EXIT.refused || code === EXIT.usage) && !TRANSIENT.test(text);
    return { status: isRefused ? 'refused' : 'unknown', text };
  }

  /** The admin API, or the schema registry beside it. */
  api(method: string, path: string, body?: object, login = this.login, isFinal = false): Promise<Response> {
    const url = `${this.adminUrl}${path.startsWith('/registry/') ? '' : '/api/v1'}${path}`;
    return this.#http(method, url, body, login, isFinal);
  }

  /** RabbitMQ's management API. */
  rabbitmq(method: string, path: string, body?: object): Promise<Response> {
    return this.#http(method, `http://${this.addresses.rabbitmq[0]}/api${path}`, body, this.login);
  }

  /** A method of the client library. */
  client(call: ClientCall, { isDryRun, isFinal }: Mode, login = this.login): Promise<Response> {
    return this.#connected(login, async (client) => {
      let reported: Impact | undefined;
      const onImpact = (impact: Impact): void => {
        reported = impact;
      };
      const options = { dryRun: isDryRun, ...(isFinal && { final: true }), onImpact, timeoutMs: COMMAND_TIMEOUT_MS };
      await call(client.admin(), options, client);
      return doneWith(reported);
    });
  }

  /** Requests of the native protocol, without the library's checks. Only several requests need to bring an undo id. */
  bare(build: BareRequests, { isDryRun, isFinal }: Mode, login = this.login): Promise<Response> {
    return this.#connected(login, async (client) => {
      const requests = await build(client);
      if (requests.length === 0) return { status: 'refused', text: 'there is nothing to send a request for' };
      const mode = isDryRun
        ? { validateOnly: true }
        : !isFinal && requests.length > 1 && { undo: newUndoId(randomUUID()) };
      const impacts: Impact[] = [];
      for (const request of requests) {
        const reply = await client.call(
          { ...request, ...mode, ...(isFinal && { final: true }) },
          { timeoutMs: COMMAND_TIMEOUT_MS },
        );
        const refusal = refusalIn(reply);
        if (refusal) return refusal;
        if (reply.impact) impacts.push(reply.impact);
      }
      return doneWith(impacts.length > 1 ? sumOfImpacts(impacts) : impacts[0]);
    });
  }

  async #connected(login: Login | undefined, work: (client: Client) => Promise<Response>): Promise<Response> {
    try {
      await using client = await connectTo(this, login);
      return await work(client);
    } catch (error) {
      if (error instanceof CallboardError) return failureOf(error);
      throw error;
    }
  }

  async #http(
    method: string,
    url: string,
    body: object | undefined,
    login: Login | undefined,
    isFinal = false,
  ): Promise<Response> {
    const headers = {
      ...(isFinal && { 'callboard-final': 'true' }),
      ...(login && { authorization: `Basic ${btoa(`${login.user}:${login.password}`)}` }),
      ...(body && { 'content-type': 'application/json' }),
    };
    try {
      const request = { method, headers, ...(body && { body: JSON.stringify(body) }) };
      const response = await fetch(url, request);
      const text = await response.text();
      if (response.ok) return { status: 'done', text, json: lastJson(text) };
      return { status: response.status < 500 ? 'refused' : 'unknown', text };
    } catch (error) {
      return { status: 'unknown', text: String(error) };
    }
  }

  async kafka(call: KafkaCall, login = this.login): Promise<Response> {
    let wire: Wire | undefined;
    const admin = new Admin({
      clientId: 'operator',
      bootstrapBrokers: this.brokers,
      retries: 0,
      connectTimeout: 30_000,
      ...(login && { sasl: { mechanism: 'SCRAM-SHA-256', username: login.user, password: login.password } }),
    });
    try {
      await call(admin, async () => (wire ??= await connectWire(this.brokers[0] as string, login)));
      return { status: 'done', text: '' };
    } catch (error) {
      const causes = causesOf(error as Error) as (Error & { apiId?: string; serverErrorMessage?: string })[];
      const answers = causes.flatMap((one) => (one.apiId ? `${one.apiId} ${one.serverErrorMessage ?? ''}` : []));
      const text = [...new Set(answers.length > 0 ? answers : causes.map(({ message }) => message))].join('; ');
      return { status: answers.length > 0 && !TRANSIENT.test(text) ? 'refused' : 'unknown', text };
    } finally {
      wire?.end();
      // The node may have been killed.
      await Promise.allSettled([admin.close()]);
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.dispose()));
    rmSync(this.folder, { recursive: true, force: true });
  }

  get adminUrl(): string {
    return `http://127.0.0.1:${this.nodes[0]?.adminPort}`;
  }
}
