/** The node and the simulated cluster, both with accounts, on which the test of all destructive calls makes its requests. */
import { join } from 'node:path';
import { mock } from 'node:test';
import mqtt, { type MqttClient } from 'mqtt';
import type { NodeInit } from '../../actors/node.ts';
import type { ConnectionSecurity } from '../../actors/requests/security.ts';
import { System } from '../../runtime/threads/system.ts';
import { connect } from '../../src/client/index.ts';
import { id, type NodeId } from '../../src/model/ids.ts';
import { shardSecurity } from '../../src/node/security/shard-security.ts';
import { saslAuthenticate } from '../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../src/protocols/kafka/calls/sasl-handshake.ts';
import { errors } from '../../src/protocols/kafka/faults.ts';
import { auditEventOf } from '../../src/requests/audit-event.ts';
import { AUDIT_ENTRIES_MAX, type AuditEntry } from '../../src/requests/calls/access.ts';
import { CALLS, type DestructiveCallName, type ReplyOf, type RequestOf } from '../../src/requests/request.ts';
import { LiveSettings } from '../../src/settings/live.ts';
import { freePorts } from '../../src/testing/free-ports.ts';
import { SimulatedCluster } from '../../src/testing/simulation/cluster.ts';
import { basic } from './http.ts';
import type { Wire } from './kafka/wire.ts';
import { withWire } from './mirror/support.ts';
import { startFolder } from './object-stores.ts';
import { portOf } from './rocketmq-wire.ts';
import { PASSWORD } from './secure-node.ts';
import { undoNode } from './undo-node.ts';

type Request = RequestOf<DestructiveCallName>;
export type Reply = ReplyOf<DestructiveCallName>;
type Entry = Pick<AuditEntry, 'user' | 'operation' | 'resource'> & { readonly error?: string | undefined };

export interface Site {
  /** Throws if the request is refused. */
  call(request: Request): Promise<Reply>;
  /** Oldest first. */
  auditLog(): Promise<readonly Entry[]>;
  undoIds(): Promise<string[]>;
}

/** Some calls report a refusal inside a successful reply. */
function unlessRefused<T>(reply: T): T {
  const json = JSON.stringify(reply);
  if (/"fault"|replyCode/.test(json)) throw new Error(json);
  return reply;
}

export async function realSite() {
  const managementPort = await freePorts();
  // A running node does not expose its actors, but it asks them while it starts.
  const asks = mock.method(System.prototype, 'ask');
  const store = await startFolder();
  const site = await undoNode({
    ...store.settings,
    'amqp.port': 0,
    'amqp.managementPort': managementPort,
    'plugin.folder': join(import.meta.dirname, 'operator/plugins'),
  }).finally(() => asks.mock.restore());
  const system = asks.mock.calls[0]?.this as System;
  const { client, node } = site;
  const kafkaPort = portOf(node, 'kafka');

  /** The internal request API, which is the only way to a dry run of a call that the native protocol lacks. */
  async function askMonitor(request: Request): Promise<Reply> {
    const monitor = { node: id<NodeId>(1), name: 'monitor/0', incarnation: 0 };
    const response = await system.ask(monitor, { type: 'monitor', query: { kind: 'call', request } } as never, 30_000);
    return Reflect.get(unlessRefused(response), 'result');
  }

  /** A mirror's action may go on after the reply, and is then waited for. */
  async function call(request: Request): Promise<Reply> {
    if (!('kind' in CALLS[request.call])) return askMonitor(request);
    const reply = unlessRefused(await client.call(request));
    if (request.call === 'mirror' && reply.call === 'mirror' && reply.result === undefined && reply.job)
      await call({ call: 'mirror', action: 'wait', name: request.name, options: '{}', job: reply.job });
    return reply;
  }

  return {
    ...site,
    call,
    stop: () => site.stop().finally(store.stop),
    broker: `127.0.0.1:${kafkaPort}`,
    auditLog: () => client.access().auditLog(AUDIT_ENTRIES_MAX),
    undoIds: async () => (await client.admin().undo.list()).map(({ id }) => id),
    connectAs: (user: string) => connect({ server: `127.0.0.1:${node.native.port}`, user, password: PASSWORD }),

    /** Throws the name of the first error in the response. */
    kafka: (send: (wire: Wire) => Promise<unknown>) =>
      withWire(kafkaPort, async (wire) => {
        await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
        await wire.request(saslAuthenticate, 2, { authBytes: Buffer.from(`\0admin\0${PASSWORD}`) });
        const response = JSON.stringify(await send(wire));
        const code = Number(/"errorCode":(-?[1-9]\d*)/.exec(response)?.[1]);
        if (code) throw new Error(`${Object.entries(errors).find(([, one]) => one === code)?.[0]}: ${response}`);
      }),

    async rabbitmq(route: string, body?: object): Promise<void> {
      const [method = '', path] = route.split(' ');
      const request = { method, headers: basic('admin', PASSWORD), ...(body && { body: JSON.stringify(body) }) };
      const response = await fetch(`http://127.0.0.1:${managementPort}/api${path}`, request);
      const text = await response.text();
      if (!response.ok) throw new Error(`${route}: ${response.status} ${text}`);
    },

    /** The session outlasts the connection. */
    async withMqtt(clientId: string, work: (client: MqttClient) => Promise<unknown>): Promise<void> {
      const options = { clientId, clean: false, username: 'admin', password: PASSWORD };
      const connection = await mqtt.connectAsync(`mqtt://127.0.0.1:${portOf(node, 'mqtt')}`, options);
      await work(connection).finally(() => connection.endAsync());
    },
  };
}

/** Four simulated nodes. They have no audit file, so the entries are collected as the request guard reports them. */
export function simulatedSite() {
  const entries: Entry[] = [];
  const identify: ConnectionSecurity['identify'] = ({ address }) => ({ user: 'admin', address });
  const auditCall: ConnectionSecurity['auditCall'] = ({ user }, request, reply) => {
    const { operation, resource, error } = auditEventOf(request, reply, {
      now: 0,
      topicName: String,
      partitionName: String,
    });
    entries.push({ user, operation, resource: `${resource.type}:${resource.name}`, error });
  };
  function adjustInit(init: NodeInit): NodeInit {
    const { current } = init.requests.settings as LiveSettings;
    const live = new LiveSettings({ ...current, 'auth.enabled': true, 'auth.superusers': 'admin' });
    const security = Object.assign(shardSecurity(live, init.metadata, ''), { identify, auditCall, audit() {} });
    Object.assign(init.requests, { security });
    return init;
  }
  const cluster = new SimulatedCluster({ seed: 1, nodes: 4, adjustInit });
  const runUntil = (condition: () => boolean) => cluster.runUntil(condition, 60_000, String(condition));
  runUntil(() => cluster.problems.length === 0);

  async function call(request: Request | RequestOf<'createTopic'>): Promise<Reply> {
    let reply: unknown;
    function* task() {
      reply = yield* cluster.call(cluster.client('operator'), request);
      yield* cluster.sleep(500);
    }
    runUntil(cluster.spawn(task()));
    return reply as Reply;
  }

  return {
    cluster,
    call,
    auditLog: async () => entries.slice(),
    undoIds: async () => [],
    /** Creates a topic with one replica, gives its node an empty disk, and returns its partition group. */
    async loseOnlyReplica(name: string): Promise<number> {
      await call({ call: 'createTopic', name, partitions: 1, settings: { replicas: 1 } });
      const group = [...cluster.state.groups.values()].find(({ members }) => members.length === 1);
      const node = cluster.nodes.find(({ id }) => id === group?.members[0]);
      if (group === undefined || node === undefined) throw new Error('no partition group has a single replica');
      node.wipe();
      cluster.start(node);
      runUntil(() => cluster.state.groups.get(group.id)?.rebuilding.length === 1);
      runUntil(cluster.spawn(cluster.sleep(5_000)));
      return group.id;
    },
  };
}
