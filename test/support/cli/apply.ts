/** A node with accounts and definitions, for the tests of `export` and `apply`. */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import anyTest from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { testConsole, testDependencies } from '../console.ts';
import { root } from '../source.ts';
import { startNode } from '../start.ts';

export const PASSWORD = 'the-first-password';
export const SECURED = {
  'auth.enabled': true,
  'admin.password': PASSWORD,
  'amqp.port': 0,
  'log.level': 'error',
} as const;
export const folder = mkdtempSync(join(tmpdir(), 'callboard-apply-'));

export const EXAMPLE = /file: cluster\.yaml -->\n```yaml\n(.*?)```/s.exec(
  readFileSync(join(root, 'docs/guides/export-apply.md'), 'utf8'),
)?.[1] as string;

export const MORE = `
topics:
  - name: sensors
    settings: { mqttPrefix: sensors, retention.ms: 1h }
    mode: write-only
  - { name: "2024" }
queues:
  - { name: urgent, topics: orders, settings: { priorityMax: 3, messagesPerSecondMax: 0.5, backoff: [1s, 5s] } }
amqp:
  - vhost: "night\\u00a0shift"
    defaultQueueType: quorum
    exchanges: [{ name: "a: #b", type: headers }]
    queues: [{ name: q }, { name: "“classic”", type: classic, arguments: { x-max-length: 5 } }]
    bindings: [{ source: "a: #b", queue: q, arguments: { x-match: any, k: 1 } }, { source: amq.topic, exchange: "a: #b" }]
repeats:
  - { topic: sensors, name: a/b, everyMs: 1d, catchUpMs: 0, partition: 1, key: "", value: null }
  - topic: "2024"
    name: binary
    cron: "@yearly"
    value: /wA=
    valueEncoding: base64
    headers: [{ key: a, value: "1" }, { key: a, value: null }]
users: [{ name: no-password }]
rules: [{ user: "*", effect: deny, action: alter, type: cluster, address: 10.0.0.0/8 }]
quotas: [{ default: user, fetchRate: 1000 }, { client: app, requestPercentage: 12.5 }]
alerts: [{ name: disk-space, enabled: false }]
schemas:
  compatibility: NONE
  subjects:
    - name: user
      versions:
        - type: PROTOBUF
          references: [{ name: id.proto, subject: id, version: 3 }]
          schema: |
            syntax = "proto3";
            import "id.proto";
            message User { Id id = 1; }
    - name: id
      versions: [{ version: 3, id: 40, type: PROTOBUF, schema: 'syntax = "proto3"; message Id { int32 n = 1; }' }]
`;

export const commandsOf =
  (server: string) =>
  async (words: string, input = '', user = 'admin', password = PASSWORD, environment = {}) => {
    const console = testConsole(input, {
      ...environment,
      CALLBOARD_SERVER: server,
      CALLBOARD_USER: user,
      CALLBOARD_PASSWORD: password,
    });
    const code = await cli(words.split(' '), testDependencies(), console);
    return { code, out: console.out(), err: console.err() };
  };

export async function start(name: string, settings = {}) {
  const node = await startNode({
    engine: 'memory',
    'topics.engine': 'local',
    data: join(folder, name),
    ...SECURED,
    ...settings,
  });
  const server = `127.0.0.1:${node.native.port}`;
  return { node, server, run: commandsOf(server) };
}

export const [source, target] = [await start('source'), await start('target')];
anyTest.after.always(async () => {
  await Promise.all([source.node.stop(), target.node.stop()]);
  rmSync(folder, { recursive: true });
});
