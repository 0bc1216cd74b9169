/** Runs the command of Switching.java against three nodes. It is started in a network namespace. */
import { once } from 'node:events';
import { deployRocketmq } from './deployment.ts';

const SCENARIOS_MS_MAX = 600_000;

const broker = await deployRocketmq(3, false);
let status = 1;
try {
  const properties = { prefix: 'switching', threads: 14, 'rocketmq.namesrv.addr': broker.nameServers.join(';') };
  const client = broker.start(JSON.parse(process.argv[2] ?? ''), 'inherit', properties);
  setTimeout(() => client.kill(), SCENARIOS_MS_MAX);
  [status] = await once(client, 'exit');
} finally {
  await broker.stop(status !== 0);
}
process.exit(status ?? 1);
