/**
 * `npm run test:hosts`: a cluster on separate hosts under random faults. Needs Linux and root.
 *
 * `--shards 3 4 2` gives the nodes different numbers of shards, and `--transport nats` connects them through nats-server.
 *
 * The test also runs Kafka consumers that deliberately stay a second behind the producer, to show that a failover does
 * not make them skip buffered records. The Java ones need `javac` and `mvn`.
 */
import { randomInt } from 'node:crypto';
import { resolve } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { FAULTS } from './faults.ts';
import { createHosts, runInNamespaces } from './host.ts';
import { type ConsumerOptions, installConsumers, LaggingConsumer } from './lagging-consumers.ts';
import { Trial, type TrialOptions } from './trial.ts';

function number(text: string): number {
  if (!(Number(text) >= 0)) throw new InvalidArgumentError('Expected a number.');
  return Number(text);
}

const kinds = Object.keys(FAULTS);
const options = new Command('npm run test:hosts --')
  .option('--minutes <n>', 'how long to inject faults', number, 10)
  .addOption(new Option('--count <n>', 'how many faults to inject').argParser(number).conflicts('minutes'))
  .addOption(new Option('--nodes <n>', 'number of hosts').choices(['3', '4', '5']).default('3'))
  .option('--shards <counts...>', 'the shards of each node, in turn')
  .addOption(new Option('--transport <name>', 'between the nodes').choices(['tcp', 'nats']).default('tcp'))
  .addOption(new Option('--fault <names...>', 'the faults to inject').choices(kinds).default(kinds, 'all'))
  .option('--seed <n>', 'determines the order, targets and lengths of the faults', number, randomInt(1e9))
  .option('--upgrade-from <folder>', 'start with this checkout, and upgrade one node at a time', (path) =>
    resolve(path),
  )
  .option('--librdkafka <versions...>', 'also consume with these versions of confluent-kafka')
  .option('--reopen <seconds>', 'close and replace the lagging consumers at this interval', number)
  .option('--debug', "turn on the lagging consumers' debug logs, and keep all logs")
  .parse()
  .opts<TrialOptions & ConsumerOptions & { nodes: string; shards?: string[] }>();

const folder = process.env.HOSTS_FOLDER;
// The first process downloads the clients. The one in the namespaces has no network, and finds them in the cache.
const programs = installConsumers(options, folder === undefined ? console.log : () => {});
if (folder === undefined) process.exit(runInNamespaces(process.argv.slice(2), { keepLogs: options.debug === true }));
const consumers = programs.map((program) => new LaggingConsumer(program, folder));
const hosts = createHosts(Number(options.nodes), folder);
for (const [index, host] of hosts.entries()) host.shards = options.shards?.[index % options.shards.length];

function exit(error?: Error): never {
  // A process that writes to a frozen disk cannot be killed.
  for (const host of hosts) host.repair();
  console.log(`${error ? `${error.stack}\nFAILED` : 'PASSED'} with seed ${options.seed}`);
  process.exit(error ? 1 : 0);
}

for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => exit(new Error('interrupted')));
process.on('uncaughtException', exit);
await new Trial(hosts, consumers, options).run().then(() => exit(), exit);
