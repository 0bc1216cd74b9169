/** Plays the scenarios of one RocketMQ client against its own nodes. install.ts starts this in a network namespace. */
import { once } from 'node:events';
import { deployRocketmq } from './deployment.ts';

const SCENARIOS_MS_MAX = 600_000;
/** gRPC clients cannot create topics, and the Go consumers need theirs when they start. */
const TOPICS = 'normal ordered delayed transactional renewal retry added-queues filters pull trace'.split(' ');

const { name, nodes, scenarios, command } = JSON.parse(process.argv[2] ?? '') as {
  name: string;
  nodes: number;
  scenarios: string[];
  command: string[];
};
const isRemotingJava = name === 'rocketmq-4' || name === 'rocketmq-5';
// The 4.x client finds the name server over HTTP, which needs a port without TLS.
const usesTls = name === 'rocketmq-5' || name === 'rocketmq-grpc';
const broker = await deployRocketmq(nodes, usesTls, {
  'rocketmq.delayLevels': '1s 3s 200ms',
  'scheduler.checkIntervalMs': 2_000,
});
let status = 1;
try {
  const names = TOPICS.map((topic) => `${name}-${topic}`);
  for (const topic of isRemotingJava ? [] : [...names, `%DLQ%${name}-ordered`, `%DLQ%${name}-retry`])
    await broker.administer(17, { topic, readQueueNums: 4, writeQueueNums: 4 });
  await broker.administer(200, {}, { groupName: `${name}-ordered`, consumeMessageOrderly: true, retryMaxTimes: 1 });
  const properties = {
    prefix: name,
    'rocketmq.namesrv.domain': broker.nameServers[0],
    ...(usesTls
      ? { 'rocketmq.namesrv.addr': broker.nameServers.join(';'), 'tls.enable': true }
      : { 'rocketmq.serialize.type': 'ROCKETMQ' }),
  };
  const client = broker.start(command, 'inherit', properties, `.*(${scenarios.join('|')}).*`);
  setTimeout(() => client.kill(), SCENARIOS_MS_MAX);
  [status] = await once(client, 'exit');
} finally {
  await broker.stop(status !== 0);
}
process.exit(status ?? 1);
