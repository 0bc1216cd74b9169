/** Runs each command-line tool of Kafka 4 that applies to a running cluster, and checks what it prints. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Unsupported } from './driver.ts';
import type { ScenarioContext } from './stage.ts';

const TOOL_MS_MAX = 120_000;
const CHARS_SHOWN = 1_500;

/** The classes behind the scripts in Kafka's `bin` folder, where the name does not follow from the package. */
const CLASSES: Readonly<Record<string, string>> = {
  ConfigCommand: 'kafka.admin.ConfigCommand',
};

interface Step {
  /** The class within `org.apache.kafka.tools`, and its arguments. `@` stands for the bootstrap servers option. */
  readonly line: string;
  /** Matched against standard output and error. Without `fails`, the exit code must be 0 too. */
  readonly prints: RegExp;
  /** The tool needs a feature that Callboard lacks, and must say so. */
  readonly fails?: true;
  readonly input?: string;
}

const works = (line: string, prints = /^/, input = ''): Step => ({ line, prints, input });
const fails = (line: string, prints: RegExp): Step => ({ line, prints, fails: true });

type Save = (name: string, content: unknown) => string;

function recordSteps(topic: string, replicas: number, servers: string, save: Save): Step[] {
  const on = `@ --topic ${topic}`;
  const trim = save('trim', { version: 1, partitions: [{ topic, partition: 0, offset: -1 }] });
  return [
    works(`TopicCommand ${on} --create --partitions 1 --replication-factor ${replicas}`, /Created/),
    works(`ConsoleProducer ${on}`, /^/, 'one\ntwo\nthree\n'),
    works(`consumer.ConsoleConsumer ${on} --group ${topic} --from-beginning --max-messages 2`, /one\ntwo/),
    works(`GetOffsetShell ${on}`, /:0:3/),
    works(`VerifiableProducer ${on} --max-messages 5`, /"acked":5/),
    works(
      `VerifiableConsumer ${on} --group-id ${topic}-848 --group-protocol consumer --max-messages 8`,
      /"success":true/,
    ),
    works(`EndToEndLatency ${on} --num-records 20 --producer-acks all --record-size 10`, /Percentiles/),
    works(
      `ProducerPerformance ${on} --num-records 50 --record-size 10 --throughput -1 --transactional-id ${topic}`,
      /50 records sent/,
    ),
    works(`ConsumerPerformance ${on} --num-records 70`, /, 7\d, /),
    works(
      `ReplicaVerificationTool --broker-list ${servers} --topics-include ${topic} --report-interval-ms 500`,
      /max lag is 0/,
    ),
    works(
      `consumer.ConsoleConsumer @ --topic __consumer_offsets --from-beginning --timeout-ms 5000 --formatter org.apache.kafka.tools.consumer.OffsetsMessageFormatter`,
      new RegExp(`"group":"${topic}".*"offset":2`),
    ),
    works(
      `consumer.ConsoleConsumer @ --topic __consumer_offsets --from-beginning --timeout-ms 5000 --formatter org.apache.kafka.tools.consumer.GroupMetadataMessageFormatter`,
      /"protocolType":"consumer"/,
    ),
    ...shareSteps(topic),
    ...groupSteps(topic),
    works(`DeleteRecordsCommand @ --offset-json-file ${trim}`, /low_watermark: [1-9]/),
    works(`TopicCommand ${on} --alter --partitions 2`),
    works('TopicCommand @ --describe', new RegExp(`${topic}.*PartitionCount: 2`)),
    works('TopicCommand @ --describe --under-replicated-partitions'),
    works('ConfigCommand @ --describe --broker-logger 1', /root=INFO/),
  ];
}

function shareSteps(topic: string): Step[] {
  const group = `--group ${topic}-share`;
  const tool = `consumer.group.ShareGroupCommand @ ${group}`;
  return [
    works(`ConfigCommand @ --alter ${group} --add-config share.auto.offset.reset=earliest`, /Completed/),
    works(`consumer.ConsoleShareConsumer @ --topic ${topic} ${group} --max-messages 2`, /one\ntwo/),
    works(`ShareConsumerPerformance @ --topic ${topic} ${group} --num-records 20`, /data\.consumed/),
    works(`${tool} --reset-offsets --topic ${topic} --to-earliest --execute`, / 0 +0/),
    works(`VerifiableShareConsumer @ --topic ${topic} --group-id ${topic}-share --max-messages 3`, /records_consumed/),
    works('consumer.group.ShareGroupCommand @ --list --state', /bystander-share-a/),
    works(`${tool} --describe`, new RegExp(` ${topic} +0 `)),
    works('consumer.group.ShareGroupCommand @ --describe --all-groups --state', /-share .*Empty/),
    works('GroupsCommand @ --list', /^(?=[\s\S]*-848 +Consumer)(?=[\s\S]*-share +Share)/),
    works('ConfigCommand @ --describe --entity-type groups', /share.auto.offset.reset=earliest/),
    works(`${tool} --delete-offsets --topic ${topic}`, /Successful/),
    works(`${tool} --delete`, /successful/),
  ];
}

function groupSteps(topic: string): Step[] {
  const tool = 'consumer.group.ConsumerGroupCommand @';
  return [
    works(`${tool} --list`, /-848/),
    works(`${tool} --describe --all-groups --verbose`, new RegExp(`${topic} +${topic} +0 `)),
    works(`${tool} --group ${topic} --reset-offsets --all-topics --shift-by -1 --execute`, / 0 +1/),
    works(`${tool} --group ${topic} --delete-offsets --topic ${topic}`, /Successful/),
    works(`${tool} --group ${topic}-848 --delete`, /successful/),
    works(`StreamsResetter @ --application-id ${topic} --input-topics ${topic}`, /Done/),
    works('TransactionsCommand @ list', /CompleteCommit/),
    works(`TransactionsCommand @ describe --transactional-id ${topic}`, /CompleteCommit/),
    works(`TransactionsCommand @ describe-producers --topic ${topic} --partition 0`, /ProducerId/),
    works('TransactionsCommand @ find-hanging --broker-id 1', /Topic/),
    works(`TransactionsCommand @ forceTerminateTransaction --transactionalId ${topic}`),
  ];
}

function clusterSteps(topic: string, nodes: number, save: Save): Step[] {
  const topics = save('topics', { version: 1, topics: [{ topic }] });
  const plan = save('plan', { version: 1, partitions: [{ topic, partition: 0, replicas: [nodes] }] });
  const reassign = 'reassign.ReassignPartitionsCommand @';
  const throttles = '--throttle 50000000 --replica-alter-log-dirs-throttle 1000000';
  return [
    works('BrokerApiVersionsCommand @', /ShareFetch\(78\): 1 to/),
    works('ClusterTool cluster-id @', /Cluster ID: /),
    works('ClusterTool list-endpoints @', /unfenced/),
    works('FeatureCommand @ describe', /share\.version/),
    works('MetadataQuorumCommand @ describe --status', /LeaderId: +\d/),
    works('MetadataQuorumCommand @ describe --replication', /Leader/),
    works('LogDirsCommand @ --describe', new RegExp(`"${topic}-0"`)),
    works('LeaderElectionCommand @ --election-type preferred --all-topic-partitions'),
    works(
      `${reassign} --generate --topics-to-move-json-file ${topics} --broker-list ${nodes === 1 ? 1 : '1,2,3'}`,
      /Proposed/,
    ),
    works(`${reassign} --execute --reassignment-json-file ${plan} ${throttles}`, /Successfully started/),
    works(`${reassign} --list`),
    works(`${reassign} --verify --reassignment-json-file ${plan}`, /Status of partition reassignment/),
    works(`ConfigCommand @ --alter --topic ${topic} --add-config retention.ms=7200000`, /Completed/),
    works('ConfigCommand @ --describe --entity-type topics', /retention.ms=7200000/),
    works('ConfigCommand @ --alter --broker-defaults --add-config min.insync.replicas=1', /Completed/),
    works('ConfigCommand @ --describe --entity-type brokers --all', /min.insync.replicas=1/),
    works('ConfigCommand @ --alter --broker-defaults --delete-config min.insync.replicas', /Completed/),
    works('ConfigCommand @ --alter --client tool --add-config producer_byte_rate=1000000', /Completed/),
    works('ConfigCommand @ --describe --entity-type clients', /producer_byte_rate=1000000/),
    works('ConfigCommand @ --alter --client tool --delete-config producer_byte_rate', /Completed/),
    works('ConfigCommand @ --describe --entity-type users'),
    works('ClientMetricsCommand @ --list'),
    works('streams.StreamsGroupCommand @ --list'),
    works(`TopicCommand @ --delete --topic ${topic}`),
  ];
}

const UNSUPPORTED = [
  fails('AclCommand @ --list', /SecurityDisabled/),
  fails('ConfigCommand @ --alter --broker-logger 1 --add-config kafka.server=DEBUG', /Invalid/),
  fails('ConfigCommand @ --alter --ip-defaults --add-config connection_creation_rate=5', /InvalidRequest/),
  fails('ClientMetricsCommand @ --alter --name all --metrics *', /InvalidRequest|resource type/),
  fails('DelegationTokenCommand @ --describe --command-config /dev/null', /UnsupportedVersion/),
  fails('FeatureCommand @ upgrade --feature share.version=1', /UnsupportedVersion|does not support/),
  fails('ClusterTool unregister @ --id 9', /does not support/),
  fails('MetadataQuorumCommand @ remove-controller -i 9 -d AAAAAAAAAAAAAAAAAAAAAQ', /UnsupportedVersion/),
];

/** Returns what is wrong, or null. A tool that does not end by itself is stopped once it has printed the expected text. */
async function check(tools: readonly string[], servers: string, step: Step): Promise<string | null> {
  const [name = '', ...args] = step.line.replace('@', `--bootstrap-server ${servers}`).split(' ');
  const [program = '', ...options] = tools;
  const main = CLASSES[name] ?? `org.apache.kafka.tools.${name}`;
  const child = spawn(program, [...options, main, ...args], { timeout: TOOL_MS_MAX, killSignal: 'SIGKILL' });
  const isEndless = name === 'ReplicaVerificationTool';
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk: Buffer) => {
      output += chunk;
      if (isEndless && step.prints.test(output)) child.kill('SIGKILL');
    });
  child.stdin.end(step.input);
  const [code] = await once(child, 'close');
  const isClean =
    isEndless || (code === 0 && !/^Error|Exception(?!$)/m.test(output.replace(/\S*TimeoutException/g, '')));
  if (step.prints.test(output) && (step.fails || isClean)) return null;
  return `${step.line} ended with ${code}:\n${output.replace(/^\s+at .*\n/gm, '').slice(0, CHARS_SHOWN)}`;
}

export async function everyTool({ deployment, client, topic }: ScenarioContext): Promise<void> {
  if (client.tools === undefined) throw new Unsupported('this client has no CLI tools');
  const folder = mkdtempSync(join(tmpdir(), 'callboard-tools-'));
  const save: Save = (name, content) => {
    writeFileSync(join(folder, name), JSON.stringify(content));
    return join(folder, name);
  };
  const { kafka, nodes } = deployment;
  const steps = [
    ...recordSteps(topic, nodes.length, kafka, save),
    ...clusterSteps(topic, nodes.length, save),
    ...UNSUPPORTED,
  ];
  const failures: string[] = [];
  for (const step of steps) failures.push((await check(client.tools, kafka, step)) ?? '');
  rmSync(folder, { recursive: true });
  if (failures.some(Boolean)) throw new Error(failures.filter(Boolean).join('\n'));
}
