/** Each kind of connector with its real other side, for the suite that all kinds share. */
import { once } from 'node:events';
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { pathToFileURL } from 'node:url';
import { connect as connectAmqp } from 'amqplib';
import type { ExecutionContext } from 'ava';
import { type Client, outbox } from '../../../src/client/index.ts';
import { type OutboxTables, outboxDefinition, outboxTablesOf } from '../../../src/model/components/outbox.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import type { Need } from '../optional.ts';
import { Postgres } from '../postgres.ts';
import { startNode } from '../start.ts';
import { folderFor, startMosquitto, watch } from './peers.ts';

/** A null value is a deletion. */
export type Pair<Value = string> = readonly [key: string, value: Value | null];

/** The local side is the topic `in` or the compacted topic `out`. */
export interface Peer {
  readonly definition: object;
  /** For a kind that reads the other side. */
  send?(message: Pair<Buffer>, client: Client): Promise<unknown>;
  /** For a kind that writes the other side: all that it has, in order. */
  received?(): Pair[] | Promise<Pair[]>;
  setDown?(isDown: boolean): void;
}

export interface Adapter {
  readonly name: string;
  readonly needs?: Need;
  /** The target keeps only the latest version of a key. */
  readonly isKeyed: boolean;
  /** The other side has no way to express a deletion. */
  readonly lacksDeletions?: true;
  /** It refuses a record of 20,000 bytes, with this reason. */
  readonly refusal?: RegExp;
  start(t: ExecutionContext): Promise<Peer>;
}

export const RECORD_BYTES_MAX = 10_000;
const [from, to] = [{ topic: 'in' }, { topic: 'out' }];

export async function listen(t: ExecutionContext, server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  return (server.address() as AddressInfo).port;
}

/** A relay to a port, which drops all connections while it is down. */
async function startGate(t: ExecutionContext, port: number) {
  const sockets: Socket[] = [];
  let isDown = false;
  const setDown = (down: boolean): void => {
    isDown = down;
    for (const socket of sockets.splice(0)) socket.destroy();
  };
  const server = createServer({ noDelay: true }, (client) => {
    if (isDown) return void client.destroy();
    const upstream = connect({ host: '127.0.0.1', port, noDelay: true });
    sockets.push(
      client.on('error', () => upstream.destroy()),
      upstream.on('error', () => client.destroy()),
    );
    client.pipe(upstream).pipe(client);
  });
  t.teardown(() => setDown(true));
  return { address: `127.0.0.1:${await listen(t, server)}`, setDown };
}

function pairOfEnvelope(line: string): Pair {
  const { key, value } = JSON.parse(line);
  return [key, value && line.slice(line.lastIndexOf('"value":') + '"value":'.length, -1)];
}

async function startMqtt(t: ExecutionContext, ...lines: string[]) {
  const { port } = await startMosquitto(t, ...lines);
  const { address, setDown } = await startGate(t, port);
  return { ...(await watch(t, port)), url: `mqtt://${address}`, setDown };
}

async function startAmqp(t: ExecutionContext) {
  const port = await freePorts();
  const node = await startNode({ engine: 'memory', 'amqp.port': port, 'log.level': 'error' });
  const connection = await connectAmqp(`amqp://127.0.0.1:${port}`);
  t.teardown(() => connection.close().finally(() => node.stop()));
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue('q');
  await channel.bindQueue('q', 'amq.fanout', '');
  const { address, setDown } = await startGate(t, port);
  return { channel, url: `amqp://guest:guest@${address}`, setDown };
}

export const ADAPTERS: readonly Adapter[] = [
  { name: 'topic', isKeyed: true, refusal: /batchBytesMax/, start: async () => ({ definition: { from, to } }) },
  {
    name: 'http',
    isKeyed: true,
    refusal: /413/,
    async start(t) {
      const lines: string[] = [];
      const server = createHttpServer(async (request, response) => {
        const body = await text(request);
        if (body.length <= RECORD_BYTES_MAX) lines.push(...body.trim().split('\n'));
        response.writeHead(body.length <= RECORD_BYTES_MAX ? 200 : 413).end();
      });
      const { address, setDown } = await startGate(t, await listen(t, server));
      const http = { url: `http://${address}`, format: 'lines', envelope: true, keyed: true };
      return { definition: { from, to: { http } }, received: () => lines.map(pairOfEnvelope), setDown };
    },
  },
  {
    name: 'files',
    isKeyed: false,
    async start(t) {
      const root = folderFor(t);
      const [folder, aside] = [join(root, 'in'), join(root, 'aside')];
      return {
        definition: { from, to: { files: { url: String(pathToFileURL(root)), format: 'jsonl', intervalMs: 100 } } },
        received: () =>
          readdirSync(root, { recursive: true, encoding: 'utf8' })
            .filter((path) => path.endsWith('.jsonl'))
            .flatMap((path) => readFileSync(join(root, path), 'utf8').trim().split('\n'))
            .sort((one, other) => JSON.parse(one).offset - JSON.parse(other).offset)
            .map(pairOfEnvelope),
        setDown(isDown) {
          if (!isDown) rmSync(folder);
          renameSync(isDown ? folder : aside, isDown ? aside : folder);
          if (isDown) writeFileSync(folder, '');
        },
      };
    },
  },
  {
    name: 'postgres',
    needs: 'postgres',
    isKeyed: true,
    refusal: /too long/,
    async start(t) {
      const server = await Postgres.start();
      t.teardown(() => server[Symbol.asyncDispose]());
      await server.query(
        `CREATE TABLE t (id text PRIMARY KEY, n numeric, text varchar(${RECORD_BYTES_MAX}), history text)`,
      );
      const { address, setDown } = await startGate(t, server.port);
      const postgres = {
        url: server.url.replace(/127[\d.:]+/, address),
        table: 't',
        upsert: 'id',
        tombstones: 'delete',
      };
      const received = async () =>
        (await server.query('SELECT id, json_strip_nulls(to_json(t))::text FROM t')) as unknown as Pair[];
      return { definition: { from, to: { postgres } }, received, setDown };
    },
  },
  {
    name: 'outbox',
    needs: 'postgres',
    isKeyed: true,
    refusal: /batchBytesMax/,
    async start(t) {
      const server = await Postgres.start();
      t.teardown(() => server[Symbol.asyncDispose]());
      const [db, table] = [await server.connect(), 'Public."Out ""Box"""'];
      await db.query(outboxDefinition(outboxTablesOf(table) as OutboxTables));
      const { address, setDown } = await startGate(t, server.port);
      return {
        definition: { from: { outbox: { url: server.url.replace(/127[\d.:]+/, address), table, topics: 'out' } } },
        send: ([key, value]) => outbox(db, { table }).send({ topic: 'out', key, value }),
        setDown,
      };
    },
  },
  {
    name: 'mqtt out',
    needs: 'mosquitto',
    isKeyed: true,
    refusal: /size|large/i,
    async start(t) {
      const { url, packets, setDown } = await startMqtt(t, `max_packet_size ${RECORD_BYTES_MAX}`);
      const received = () =>
        packets.flatMap(({ topic, payload, retain }): Pair[] =>
          retain ? [[topic.slice('in/'.length), String(payload) || null]] : [],
        );
      return { definition: { from, to: { mqtt: url } }, received, setDown };
    },
  },
  {
    name: 'mqtt in',
    needs: 'mosquitto',
    isKeyed: true,
    refusal: /batchBytesMax/,
    async start(t) {
      const { url, client, setDown } = await startMqtt(t);
      return {
        definition: { from: { mqtt: { url } }, to },
        send: ([key, value]) => client.publishAsync(key, value ?? '', { qos: 1, retain: true }),
        setDown,
      };
    },
  },
  {
    name: 'amqp out',
    isKeyed: false,
    async start(t) {
      const { url, channel, setDown } = await startAmqp(t);
      const pairs: Pair[] = [];
      await channel.consume('q', (one) => one && pairs.push([one.fields.routingKey, String(one.content) || null]), {
        noAck: true,
      });
      return { definition: { from, to: { amqp: { url, exchange: 'amq.fanout' } } }, received: () => pairs, setDown };
    },
  },
  {
    name: 'amqp in',
    isKeyed: true,
    lacksDeletions: true,
    refusal: /batchBytesMax/,
    async start(t) {
      const { url, channel, setDown } = await startAmqp(t);
      return {
        definition: { from: { amqp: { url, queue: 'q' } }, to },
        send([key, value]) {
          channel.publish('amq.fanout', key, value as Buffer);
          return channel.waitForConfirms();
        },
        setDown,
      };
    },
  },
];
