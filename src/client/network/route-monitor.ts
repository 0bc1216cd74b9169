/**
 * Keeps a client's routes current. It polls on a connection of its own with a short timeout, because pushed updates would
 * stop unnoticed if the node hung or was cut off. Against a standalone node it does nothing.
 */
import type { TopicId } from '../../model/ids.ts';
import { NAMES_PER_REQUEST_MAX } from '../../model/limits.ts';
import { ignore } from '../wait.ts';
import { ReconnectingConnection, type ReconnectOptions } from './reconnecting-connection.ts';
import type { Routes } from './routes.ts';

const POLL_MS = 500;
/** A node that takes longer to answer a poll is left for the next one. */
const ANSWER_MS_MAX = 750;
const TIMEOUT_MS = 2_000;

export class RouteMonitor {
  readonly #options: ReconnectOptions;
  readonly #routes: Routes;
  #connection: ReconnectingConnection | null = null;
  #version = -1;
  #state: 'waiting' | 'polling' | 'closed' = 'waiting';
  #cancelTimer = ignore;

  constructor(main: ReconnectingConnection, routes: Routes) {
    this.#options = { ...main.options, connectTimeoutMs: TIMEOUT_MS + 4 * main.link.delayMs };
    this.#routes = routes;
    const onHandshake = (): void => {
      const { greeting } = main;
      if (greeting?.nodes === undefined || routes.nodes.length > 0) return;
      this.#pollAfter(POLL_MS);
      routes.update(greeting.cluster, greeting.nodes);
    };
    routes.onNewTopic = () => this.#pollAfter(0);
    main.cluster.onReplaced(() => {
      this.#version = -1;
      routes.leaders.clear();
      routes.inSync.clear();
      routes.update('', []);
    });
    main.onReady(onHandshake);
    onHandshake();
  }

  close(): void {
    this.#state = 'closed';
    this.#cancelTimer();
    this.#connection?.close();
  }

  #pollAfter(ms: number): void {
    if (this.#state !== 'waiting') return;
    this.#cancelTimer();
    this.#cancelTimer = this.#options.world.clock.after(ms, () => {
      this.#state = 'polling';
      // A failed poll leaves the old routes in use until the next one.
      const next = (): void => {
        if (this.#state === 'polling') this.#state = 'waiting';
        this.#pollAfter(POLL_MS);
      };
      this.#poll().then(next, next);
    });
  }

  async #poll(): Promise<void> {
    this.#connection ??= new ReconnectingConnection(this.#options);
    const connection = this.#connection;
    connection.onRepeatedTimeout = ignore;
    const { cluster, version, nodes, isolated } = await askRoutes(connection, [], ANSWER_MS_MAX);
    if (isolated) {
      connection.reconnect('the node is cut off from its cluster');
      return;
    }
    const { leaders, inSync } = this.#routes;
    const isNew = version !== this.#version || cluster !== this.#routes.cluster;
    const stale: TopicId[] = [...leaders.keys()].filter((topic) => isNew || leaders.get(topic) === null);
    if (!isNew && stale.length === 0) return;
    while (stale.length > 0) {
      const topics = stale.splice(0, NAMES_PER_REQUEST_MAX);
      const reply = await askRoutes(connection, topics, TIMEOUT_MS);
      const groups = new Map(reply.groups?.map((found) => [found.group, found.inSync]));
      for (const topic of topics) {
        leaders.delete(topic);
        inSync.delete(topic);
      }
      for (const found of reply.topics) {
        leaders.set(found.topic, found.leaders);
        inSync.set(found.topic, found.groups?.map((group) => groups.get(group)) ?? []);
      }
    }
    this.#version = version;
    this.#routes.update(cluster, nodes);
  }
}

/** Leaves each node that does not answer in time, allowing for the link's round trip and congestion. */
function askRoutes(connection: ReconnectingConnection, topics: readonly TopicId[], answerMs: number) {
  const { congestion, world } = connection.options;
  let cancel = ignore;
  const watch = (ms: number): void => {
    cancel();
    cancel = congestion.after(world.clock, ms + connection.link.delayMs, () => {
      if (connection.isReady) connection.reconnect('no response to routes');
    });
  };
  if (connection.isReady) watch(answerMs);
  const unsubscribe = connection.onReady(() => watch(TIMEOUT_MS));
  return connection.call({ call: 'routes', topics }).finally(() => {
    unsubscribe();
    cancel();
  });
}
