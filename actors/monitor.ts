/**
 * Reports a shard's labelled metrics, connected clients, uses of topics and refusals, and its node's audit log, to the
 * admin server of any node. Kind `monitor`, keyed by shard and an optional suffix, started on demand.
 * Lives on: every shard. View: the diagnostics of the shard's actors.
 */

import type { Actor, Address, Context } from '../runtime/actor.ts';
import { sortItems } from '../src/base/sort.ts';
import { ANONYMOUS } from '../src/model/access/access.ts';
import { appMetrics } from '../src/model/activity/app-metrics.ts';
import type { ClientTraffic } from '../src/model/activity/client-traffic.ts';
import { type EmitMetric, OTHER, type Sample, SampleSet } from '../src/model/activity/metrics.ts';
import { unsavedUses } from '../src/model/activity/saved-uses.ts';
import { SINCE, USE_DOCUMENTS } from '../src/model/activity/use.ts';
import { VHOST_TOPIC_MARK, vhostOf } from '../src/model/amqp/mapping.ts';
import { findApp } from '../src/model/budgets/app.ts';
import type { AppUsage } from '../src/model/budgets/app-storage.ts';
import { fault, type Result } from '../src/model/faults.ts';
import type { TopicId } from '../src/model/ids.ts';
import type { Topic } from '../src/model/topics/topic.ts';
import type { AccessReply } from '../src/requests/calls/access.ts';
import {
  CLIENT_IDS_LISTED,
  type ClientQuery,
  type ClientReport,
  type ConnectionCount,
  type MonitorQuery,
  type MonitorResults,
  SLOW_CLIENT_BYTES,
} from '../src/requests/monitoring.ts';
import type { ControlRequest, ReplyOf } from '../src/requests/request.ts';
import { useProtocolOf } from './connection/uses.ts';
import type { ListenerInit } from './listener/listener.ts';
import { resume } from './messaging/continuation.ts';
import { catching, runTask, type Task, TaskFailure, wait } from './messaging/task.ts';
import { type Enforcement, measureApps, remoteBytesOfApps } from './requests/app-usage.ts';
import { GroupReadings } from './requests/group-readings.ts';
import type { Done } from './requests/request-context.ts';
import { Requests, type RequestsMessage } from './requests/requests.ts';

type Query = { readonly type: 'monitor'; readonly request: number; readonly query: MonitorQuery };
type Inbox = RequestsMessage | Query;

/** Bounds the size of a response. The admin server applies `metrics.seriesMax` to what it exports. */
const SERIES_MAX = 10_000;
/** Callers give up on a stalled request long before it fails, and then send more. */
const PENDING_MAX = 128;
const CLIENT_ID_CHARS = 60;
const CONNECTION = /^[^/]*connection\//;
const HAS_TOPICS_OR_QUEUES = /^(partition|queue-coordinator)\//;
/** Below the admin server's timeout, so that it gets the lag of the groups that have responded. */
const GROUPS_MS_MAX = 3_000;
const SELF = { user: '(node)', address: '', encrypted: true };

const isOneOf = (users: ClientQuery['users'], user: string | undefined): boolean =>
  users === undefined || (user !== undefined && users.includes(user));

/** An AMQP connection knows only its exchanges. Those without a topic of their own write to the virtual host's. */
function producesTo({ producesTo = [], exchanges = [], vhost }: ClientReport, { name, settings }: Topic): boolean {
  if (producesTo.includes(name)) return true;
  if (exchanges.length === 0 || vhost !== vhostOf(settings)) return false;
  return (
    settings.amqpExchange === VHOST_TOPIC_MARK || exchanges.some((one) => one !== '' && one === settings.amqpExchange)
  );
}

class QueryFailure extends TaskFailure {}

class Monitor implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: ListenerInit;
  readonly #requests: Requests;
  readonly #enforcement: Enforcement = {
    readings: new Map(),
    reclaim: (log, message) => this.#context.send(this.#requests.context.topics.addressOf(log) as Address, message),
  };
  /** The stored bytes of apps, as the controller last measured them through this actor for their limits or their totals. */
  #appSizes: readonly (readonly [app: string, bytes: number])[] = [];
  #isForLimits = false;
  #pending = 0;

  constructor(context: Context<Inbox>, init: ListenerInit) {
    this.#context = context;
    this.#init = init;
    this.#requests = new Requests(context, init.requests, {
      host: '',
      openedAt: context.now(),
      client: () => 'callboard-monitor',
      unsentBytes: () => 0,
      mute: () => {},
    });
  }

  receive(message: Inbox, from: Address): void {
    if (message.type === 'monitor') this.#query(message, from);
    else this.#requests.receive(message);
  }

  afterTurn(): void {
    // Responses leave at once, so requests that wait for output space can always continue.
    this.#requests.written();
  }

  stopped(): void {
    this.#requests.end();
  }

  metrics(emit: EmitMetric): void {
    if (!this.#isOnController) this.#appSizes = [];
    const { documents } = this.#init.requests.metadata;
    for (const [name, bytes] of this.#appSizes) {
      const app = findApp(documents, name);
      if (app && (app.storedBytesMax !== null) === this.#isForLimits) emit('app_stored_bytes', [name], bytes);
    }
  }

  get #isOnController(): boolean {
    const { clustered, cluster, outage } = this.#init.requests.metadata;
    return !clustered || (cluster.info.controller === this.#context.node && outage === null);
  }

  #query({ request, query }: Query, from: Address): void {
    this.#pending++;
    runTask(catching(QueryFailure, this.#answer(query)), (result) => {
      this.#pending--;
      if (result instanceof QueryFailure) this.#context.reply(from, { type: 'refused', request, fault: result.fault });
      else this.#context.reply(from, { type: 'monitored', request, result });
    });
  }

  *#answer(query: MonitorQuery): Task<unknown> {
    if (this.#pending > PENDING_MAX)
      throw new QueryFailure(fault('OVERLOADED', 'too many monitoring requests are pending'));
    const { activity, facts } = this.#init.requests;
    switch (query.kind) {
      case 'call':
        return { ...(yield* this.#call(query.request)), ...(query.withResources && facts.resources?.()) };
      case 'samples':
        return this.#samples(query.isBrief ? null : (yield* this.#call({ call: 'topics' })).topics);
      case 'groupReadings':
        return yield* this.#readGroups();
      case 'topicNames':
        return (yield* this.#call({ call: 'topics' })).topics.map(({ name }) => name);
      case 'appUsage':
      case 'appTotals':
        return yield* this.#measureApps(query);
      case 'clients':
        return this.#clients(query);
      case 'uses':
        return this.#uses();
      case 'useScope':
        return this.#useScope((yield* this.#call({ call: 'topics' })).topics);
      case 'unsavedUses':
        return this.#unsavedUses();
      case 'takeAppTraffic':
        return activity?.takeAppTraffic();
      case 'idleUsers':
        return (query.among === undefined ? activity?.departedUsers() : activity?.idleAmong(query.among)) ?? [];
      case 'forgetUsers':
        activity?.forgetUsers(query.users);
        return null;
      case 'httpRead':
        if (query.topic === undefined) activity?.countForApp(query.user, 'consume', query.messages, query.bytes);
        else activity?.consumed(query.user, 'http', query.topic, '', query.messages, query.bytes);
        return null;
      case 'httpRefusal':
        activity?.refused(query.user, 'http', query.topic, query.fault);
        return null;
      case 'refusals':
        return activity?.refusals?.report() ?? [];
      case 'auditLog':
        return yield* this.#readAuditLog(query);
      case 'disconnect':
        return this.#disconnect(query.actor, query.users);
    }
  }

  *#call<R extends ControlRequest>(request: R): Task<ReplyOf<R['call']>> {
    const reply = yield* wait<Parameters<Done>[0]>((done) => this.#requests.start(request, done));
    if (reply?.call === 'refused') throw new QueryFailure(reply.fault);
    return reply as ReplyOf<R['call']>;
  }

  /** @param topics null leaves out the series of topics and queues. */
  #samples(topics: readonly Topic[] | null): Sample[] {
    const names = new Map<number, string>(topics?.map(({ id, name }) => [id, name]));
    const set = new SampleSet(SERIES_MAX);
    const emit: EmitMetric = (name, given, value) => {
      const labels = given.map((label) => (typeof label === 'number' ? names.get(label) : label));
      if (labels.every((label) => label !== undefined)) set.add(name, labels, value);
    };
    this.#init.traffic?.metrics(emit, (topic) => topics === null || names.has(topic));
    const { activity, metadata } = this.#init.requests;
    activity?.metrics(emit);
    if (topics !== null && this.#context.shard === 0 && this.#isOnController) appMetrics(emit, metadata, topics);
    this.#context.visitActors(({ name }, actor) => {
      if (actor.metrics && (topics !== null || !HAS_TOPICS_OR_QUEUES.test(name))) actor.metrics(emit);
    });
    return set.samples;
  }

  *#readGroups(): Task<MonitorResults['groupReadings']> {
    const deadline = this.#context.monotonic() + GROUPS_MS_MAX;
    const readings = new GroupReadings(this.#requests.context, (yield* this.#call({ call: 'groups' })).groups);
    let isLate = false;
    // The measurement may outlast the response, and is pending until it ends.
    this.#pending++;
    yield* wait((done) => {
      const timer = this.#context.after(Math.max(0, deadline - this.#context.monotonic()), () => {
        isLate = true;
        done();
      });
      readings.measure(() => {
        this.#pending--;
        timer.cancel();
        if (!isLate) done();
      });
    });
    readings.cancel();
    return readings.all;
  }

  #clients(query: ClientQuery): MonitorResults['clients'] {
    const { search, slow, users, inDetail, sort, offset, limit } = query;
    const { metadata } = this.#init.requests;
    const topic = query.topic === undefined ? undefined : metadata.topic(query.topic);
    const now = this.#context.now();
    const nameOf = (id: TopicId): string | undefined => metadata.storedTopic(id)?.name;
    const items: ClientReport[] = [];
    const wanted = query.protocol === undefined ? search.toLowerCase() : '';
    const matches = ({ protocol, remote, client, user, unsentBytes = 0 }: ClientReport): boolean =>
      isOneOf(users, user) &&
      (!slow || unsentBytes > SLOW_CLIENT_BYTES) &&
      [protocol, remote, client, user].join(' ').toLowerCase().includes(wanted);
    let total = 0;
    let channels = 0;
    this.#context.visitActors(({ name }, actor) => {
      if (!CONNECTION.test(name) || name !== (query.actor ?? name)) return;
      if (query.protocol !== undefined && !(actor as { protocol?: string }).protocol?.startsWith(query.protocol))
        return;
      const report = (isDetailed = false): ClientReport => ({
        ...(actor.inspect?.(isDetailed) as object),
        ...(actor as { traffic?: ClientTraffic }).traffic?.report(now, nameOf),
        actor: name,
      });
      if (query.topic !== undefined && !(topic && producesTo(report(), topic))) return;
      if ((slow || wanted !== '' || users) && !matches(report())) return;
      if (query.countsChannels) {
        const { vhost, channels: own = 0 } = (actor.inspect?.() ?? {}) as { vhost?: string; channels?: number };
        if (vhost === undefined) return;
        channels += own;
      }
      if ((total++ >= offset && items.length < limit) || sort) items.push(report(inDetail));
    });
    const page = sort ? sortItems(items, sort).slice(offset, offset + limit) : items;
    return { total, items: page, ...(query.countsChannels && { channels }) };
  }

  #uses(): MonitorResults['uses'] {
    const { activity, security, facts } = this.#init.requests;
    const counts = new Map<string, ConnectionCount & { count: number; clientIds: string[] }>();
    this.#context.visitActors(({ name }, actor) => {
      if (!CONNECTION.test(name)) return;
      const { client = '', ...report } = { ...(actor.inspect?.() as ClientReport) };
      const protocol = useProtocolOf(report.protocol, client);
      const login = security.enabled ? report.user : ANONYMOUS;
      if (login === undefined || protocol === 'http') return;
      const user = counts.size < SERIES_MAX || counts.has(`${protocol} ${login}`) ? login : OTHER;
      const counted = counts.get(`${protocol} ${user}`) ?? { user, protocol, count: 0, clientIds: [] as string[] };
      counts.set(`${protocol} ${user}`, counted);
      if (counted.count++ < CLIENT_IDS_LISTED && client !== '')
        counted.clientIds.push(client.slice(0, CLIENT_ID_CHARS));
    });
    const uses = activity?.report(this.#context.now()) ?? [];
    return { uses, connections: [...counts.values()], startedAt: facts.startedAt };
  }

  #useScope(topics: readonly Topic[]): MonitorResults['useScope'] {
    return { topics: topics.map(({ id, name, settings }) => [id, name, settings.amqpExchange === VHOST_TOPIC_MARK]) };
  }

  *#readAuditLog({ limit, search }: MonitorQuery & { readonly kind: 'auditLog' }): Task<unknown> {
    const request = { call: 'auditLog', limit, search: search ?? '', isLocal: true } as const;
    const result = yield* wait<Result<AccessReply>>((then) =>
      this.#context.when<Result<AccessReply>>(
        (done) => this.#init.requests.security.execute(request, SELF, done),
        (outcome) => resume(() => then(outcome)),
      ),
    );
    if (!result.ok) throw new QueryFailure(result.fault);
    return search === undefined ? (result.value as ReplyOf<'auditLog'>).entries : result.value;
  }

  #unsavedUses(): MonitorResults['unsavedUses'] {
    const { activity, metadata } = this.#init.requests;
    const isReady = activity !== undefined && metadata.loaded && metadata.outage === null;
    return {
      writes: isReady ? unsavedUses(activity, metadata, this.#context.now()) : [],
      isFirst: metadata.documents.get(USE_DOCUMENTS, SINCE) === undefined,
    };
  }

  *#measureApps({ kind, names, reclaims }: Extract<MonitorQuery, { reclaims: boolean }>): Task<AppUsage[]> {
    const { context } = this.#requests;
    const topics = yield* wait<Result<readonly Topic[]>>((done) => context.topics.list(done));
    if (!topics.ok) throw new QueryFailure(topics.fault);
    const enforcement = reclaims ? this.#enforcement : null;
    const usage = yield* wait<AppUsage[]>((done) => measureApps(context, topics.value, names, enforcement, done));
    this.#isForLimits = reclaims;
    if (reclaims || kind === 'appTotals')
      this.#appSizes = usage.map(({ storedBytes }, at) => [names[at] as string, storedBytes]);
    if (kind === 'appUsage') return usage;
    const remote = remoteBytesOfApps(context.metadata);
    return usage.map((one, at) => ({ ...one, storedBytes: one.storedBytes + (remote.get(names[at] as string) ?? 0) }));
  }

  #disconnect(name: string, users: ClientQuery['users']): boolean {
    let found = false;
    this.#context.visitActors((address, actor) => {
      if (address.name !== name || !CONNECTION.test(name)) return;
      if (!isOneOf(users, (actor.inspect?.() as ClientReport | undefined)?.user)) return;
      this.#context.reply(address, { type: 'drain' });
      found = true;
    });
    return found;
  }
}

export const makeMonitor = (context: Context<Inbox>, _key: string, init: ListenerInit): Actor<Inbox> =>
  new Monitor(context, init);
