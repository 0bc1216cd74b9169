/**
 * A simulated cluster with accounts and rules, in which a test can prolong the waits of MQTT and AMQP. Time passes only
 * in {@link PushWorld.pass} and {@link PushWorld.until}, so the tests are synchronous.
 */

import { deepStrictEqual, strictEqual } from 'node:assert';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { EXTENSIONS } from '../../../actors/extensions.ts';
import type { NodeInit } from '../../../actors/node.ts';
import type { ExtensionFactory, ExtensionHost, QueueExtension } from '../../../actors/queue-coordinator/extension.ts';
import type { ConnectionSecurity } from '../../../actors/requests/security.ts';
import { AUTH_NAMESPACE, documentKeys } from '../../../src/core/access/policy.ts';
import type { AclRule } from '../../../src/model/access/access.ts';
import { failed, fault, ok } from '../../../src/model/faults.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import type { DocumentNamespace } from '../../../src/model/metadata/state-kinds.ts';
import { coordinatorOfScope, QUEUE_PARTITIONS } from '../../../src/model/queues/queue.ts';
import type { Topic, TopicSettings } from '../../../src/model/topics/topic.ts';
import { shardSecurity } from '../../../src/node/security/shard-security.ts';
import type { LiveSettings } from '../../../src/settings/live.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../../simulation/cluster/run.ts';
import type { ClusterWorkload } from '../../simulation/cluster/workload.ts';
import { Broker } from '../../simulation/queues/broker.ts';
import { batch } from '../kafka/requests.ts';

/** Has every right. */
export const ROOT = 'root';
const POLL_MS = 20;

/** A wait that lasts until it is released. */
export interface Hold {
  isReached: boolean;
  release(): void;
}

function ruleDocument(effect: AclRule['effect'], user: string, right: string): [string, AclRule] {
  const [action, type, name] = right.split(' ');
  const rule = { effect, user, address: '*', action, type, name: name ?? '', prefix: name === undefined } as AclRule;
  return [documentKeys.rule(rule), rule];
}

export class PushWorld {
  readonly cluster: SimulatedCluster;
  readonly run: Run;
  /** The commands that coordinators refuse, as they do during a failover. */
  readonly unavailable = new Set<string>();
  readonly #holds = new Map<string, Hold>();
  readonly #expired = new Set<string>();
  readonly #metadata: ShardMetadata[] = [];
  readonly #extensions = new Map<number, QueueExtension>();
  readonly #created: string[] = [];
  #names = 0;

  /** A process can have only one, because it replaces the workload's extension. */
  constructor({ name, settings = {}, listeners = [] }: ClusterWorkload) {
    Object.assign(EXTENSIONS, { [name]: this.#withHolds(EXTENSIONS[name] as ExtensionFactory) });
    this.cluster = new SimulatedCluster({
      seed: 1,
      settings,
      listeners,
      adjustInit: (init) => this.#withLogins(init),
    });
    this.run = new Run(this.cluster);
    this.until(() => this.cluster.problems.length === 0);
    const rights = ['all topic', 'all mqtt #', 'all mqttClient', 'all queue', 'all exchange'];
    this.write(AUTH_NAMESPACE, ...rights.map((right) => ruleDocument('allow', '*', right)));
  }

  /** The default is long enough for anything that is not held. */
  pass(ms = 300): void {
    const end = this.run.now + ms;
    this.until(() => this.run.now >= end);
  }

  until(condition: () => unknown): void {
    this.cluster.runUntil(() => Boolean(condition()), 30_000, String(condition));
    deepStrictEqual(this.cluster.violations.splice(0), []);
  }

  /** For a condition that is costly to test. It is tested once a second. */
  untilSlowly(condition: () => unknown): void {
    let testAt = 0;
    this.until(() => {
      if (this.run.now < testAt) return false;
      testAt = this.run.now + 1_000;
      return condition();
    });
  }

  finish(task: Task<unknown>): void {
    this.until(this.cluster.spawn(task));
  }

  /** Ends the waits that a failed test has left. */
  reset(): void {
    this.#holds.clear();
    this.unavailable.clear();
  }

  /** Also deletes the test's topics, each of which would cost every coordinator work in all later tests. */
  cleanUp(): void {
    this.reset();
    for (const name of this.#created.splice(0)) if (this.topic(name) !== undefined) this.deleteTopic(name);
  }

  /** @param point `login`, `intercept`, `peek`, `commit`, `topics`, `share` (of queue memory), or the `op` of a command. */
  hold(point: string): Hold {
    const hold = { isReached: false, release: () => void this.#holds.delete(point) };
    this.#holds.set(point, hold);
    return hold;
  }

  /** Makes a change while the work that `start` begins is held at a point. */
  during(point: string, start: () => void, change: () => void): void {
    const hold = this.hold(point);
    start();
    this.until(() => hold.isReached);
    change();
    hold.release();
  }

  /** The workload's extension in the latest incarnation of each coordinator. */
  extensions(): QueueExtension[] {
    return [...this.#extensions.values()];
  }

  // ---- changes

  /** Adds a user with all rights. Tests use its name for their topics and queues too. */
  addUser(): string {
    const name = `user${++this.#names}`;
    this.write(AUTH_NAMESPACE, [documentKeys.user(name), { name, stamp: 'first' }]);
    return name;
  }

  /** @param right such as `read queue jobs`. */
  deny(user: string, right: string): void {
    this.write(AUTH_NAMESPACE, ruleDocument('deny', user, right));
  }

  setMode(topic: string, mode: string): void {
    this.write(AUTH_NAMESPACE, [documentKeys.topic(topic), mode]);
  }

  /** The ways to end a login. */
  readonly revocations: Readonly<Record<string, (name: string) => void>> = {
    'a ban': (name) => this.write(AUTH_NAMESPACE, [documentKeys.ban({ type: 'user', name }), { type: 'user', name }]),
    'a new password': (name) => this.write(AUTH_NAMESPACE, [documentKeys.user(name), { name, stamp: 'second' }]),
    'an expired token': (name) => void this.#expired.add(name),
  };

  createTopic(name: string, settings: Partial<TopicSettings>): void {
    this.#create(name, settings);
    this.pass(1_500);
  }

  #create(name: string, settings: Partial<TopicSettings>): void {
    this.#created.push(name);
    this.finish(this.run.createTopic(name, 1, settings));
  }

  alterTopic(name: string, settings: Partial<TopicSettings>): void {
    this.finish(this.cluster.call(this.cluster.client(ROOT), { call: 'alterTopic', name, settings }));
  }

  topic(name: string): Topic {
    return this.#metadata[0]?.topic(name) as Topic;
  }

  produce(name: string, value: string): void {
    const { cluster, run } = this;
    const parts = [
      {
        topic: this.topic(name).id,
        partition: id<PartitionIndex>(0),
        batch: batch({ values: [value], time: run.now }),
      },
    ];
    this.finish(cluster.call(cluster.client(ROOT), { call: 'produce', acks: 'all', timeoutMs: 2_500, parts }));
  }

  /** Creates a topic and writes a record to it before any queue coordinator has had a turn. */
  createWithRecord(name: string, settings: Partial<TopicSettings>, value: string): void {
    this.withoutCoordinators(() => {
      this.#create(name, settings);
      this.pass(100);
      this.produce(name, value);
    });
    this.wakeCoordinators();
  }

  /** No queue coordinator has a turn during `act`, nor afterwards until it gets a message. */
  withoutCoordinators(act: () => void): void {
    const cells = this.cluster.nodes
      .flatMap(({ shards }) => shards.flatMap(({ router }) => [...router.cells.values()]))
      .filter((cell) => cell.name.startsWith('queue-coordinator/'));
    for (const cell of cells) cell.run = () => 0;
    act();
    for (const cell of cells) Reflect.deleteProperty(cell, 'run');
  }

  wakeCoordinators(): void {
    this.createTopic(`wake${++this.#names}`, {});
  }

  /** The coordinators go on routing during `act`, but their extension hears of changed topics only afterwards. */
  withStaleTopics(act: () => void): void {
    const hold = this.hold('topics');
    act();
    this.pass();
    hold.release();
    this.pass();
  }

  /** Binds a native queue on each coordinator. Returns a check of their lengths, which also deletes them. */
  bindEverywhere(name: string): (length: number) => void {
    const broker = new Broker(this.run);
    const scopes = new Map<number, string>();
    for (let index = 0; scopes.size < QUEUE_PARTITIONS; index++) scopes.set(coordinatorOfScope(`${index}`), `${index}`);
    const queues = [...scopes.values()].map((scope) => ({ name, scope }));
    for (const queue of queues) {
      this.finish(broker.call({ call: 'declareQueue', queue }));
      this.finish(broker.call({ call: 'bind', queue, topic: this.topic(name).id }));
    }
    return (length) => {
      const lengths = new Set<number>();
      this.finish(
        (function* () {
          for (const queue of queues) {
            // A deletion whose reply is lost in a failover cannot be repeated, so a read waits for the coordinator first.
            yield* broker.call({ call: 'peekQueue', queue, from: 0, messagesMax: 1 });
            lengths.add((yield* broker.call({ call: 'deleteQueue', queue })).count);
          }
        })(),
      );
      deepStrictEqual([...lengths], [length]);
    };
  }

  deleteTopic(name: string): void {
    this.finish(this.cluster.call(this.cluster.client(ROOT), { call: 'deleteTopic', name }));
  }

  /** Their successors replay the logs, and connections reach them as they do after a change of leader. */
  replaceCoordinators(): void {
    for (const { router } of this.cluster.nodes.flatMap(({ shards }) => shards))
      for (const cell of [...router.cells.values()])
        if (cell.context !== null && cell.name.startsWith('queue-coordinator/'))
          cell.crashed(new Error('injected crash'), 'injected');
  }

  /** The other nodes apply no change of the rules until the returned function is called. */
  freezeMetadataExcept(host: string): () => void {
    const frozen = this.#metadata.filter(({ node }) => `n${node}` !== host);
    const held: (() => void)[] = [];
    for (const metadata of frozen) {
      const apply = metadata.apply.bind(metadata);
      metadata.apply = (record) =>
        record.type === 'documents' && record.namespace === AUTH_NAMESPACE
          ? void held.push(() => apply(record))
          : apply(record);
    }
    return () => {
      for (const metadata of frozen) Reflect.deleteProperty(metadata, 'apply');
      for (const apply of held) apply();
    };
  }

  write(namespace: DocumentNamespace, ...documents: (readonly [key: string, value: unknown])[]): void {
    const writes = documents.map(([key, value]) => ({ key, json: value === null ? null : JSON.stringify(value) }));
    let outcome = '';
    this.cluster.nodes[0]?.ask(
      catalogAddress(id(1)),
      { type: 'writeDocuments', request: 0, namespace, writes },
      ({ type }) => {
        outcome = type;
      },
    );
    this.until(() => outcome);
    strictEqual(outcome, 'documentsWritten');
  }

  // ---- the nodes

  #isHeld(point: string): boolean {
    const hold = this.#holds.get(point);
    if (hold !== undefined) hold.isReached = true;
    return hold !== undefined;
  }

  #whenFree(point: string, timers: { after(ms: number, run: () => void): unknown }, then: () => void): void {
    if (this.#isHeld(point)) timers.after(POLL_MS, () => this.#whenFree(point, timers, then));
    else then();
  }

  #withHolds(create: ExtensionFactory): ExtensionFactory {
    return (host) => {
      const held =
        <Args extends unknown[]>(point: string, run: (...args: Args) => void) =>
        (...args: Args): void =>
          this.#whenFree(point, host, () => run(...args));
      Object.assign(host, {
        intercept: held('intercept', host.intercept),
        peek: held('peek', host.peek),
        whenCommitted: held('commit', host.whenCommitted),
        whenLogged: held('commit', host.whenLogged),
        checkShare: (principal) =>
          principal && principal.user !== ROOT && this.#isHeld('share')
            ? fault('QUEUE_FULL', 'the share is full')
            : null,
      } satisfies Partial<ExtensionHost>);
      const extension = create(host);
      this.#extensions.set(host.log, extension);
      if (extension.topicsChanged) extension.topicsChanged = held('topics', extension.topicsChanged.bind(extension));
      const execute = extension.command.bind(extension);
      extension.command = (command, from, respond) => {
        const { op, principal } = command as { op: string; principal?: { user: string } };
        if (principal?.user === ROOT) execute(command, from, respond);
        else if (this.unavailable.has(op)) respond(failed('UNAVAILABLE', 'the coordinator is moving'));
        else held(op, execute)(command, from, respond);
      };
      return extension;
    };
  }

  /** The real rules apply. Any password is accepted, and the test decides when a login expires. */
  #withLogins(init: NodeInit): NodeInit {
    const current = { ...(init.settings as LiveSettings).current, 'auth.enabled': true, 'auth.superusers': ROOT };
    const security = shardSecurity({ current } as LiveSettings, init.metadata, '');
    this.#metadata.push(init.metadata);
    const { authorize, revoked } = security;
    const expiryOf = ({ user }: { user: string }) =>
      this.#expired.has(user) ? fault('AUTHENTICATION_REQUIRED', `the login of ${user} has expired`) : null;
    Object.assign(security, {
      identify: ({ address }) => ({ user: ROOT, address }),
      audit: () => undefined,
      revoked: (principal) => expiryOf(principal) ?? revoked(principal),
      authorize: (principal, ...right) => expiryOf(principal) ?? authorize(principal, ...right),
      authenticate: (credentials, { address }, done) => {
        const { user } = credentials as { user: string };
        const principal = { user, address, ...(user !== ROOT && { stamp: 'first' }) };
        this.#whenFree('login', this.cluster.world.clock, () => done(ok(principal)));
      },
    } satisfies Partial<ConnectionSecurity>);
    return { ...init, requests: { ...init.requests, security } };
  }
}
