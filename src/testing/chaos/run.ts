/** The chaos harness: load on a real local cluster, faults in turn, and a check of the history. */

import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect, type Transport } from '../../client/index.ts';
import { tcp } from '../../client/network/tcp.ts';
import { BATCH_BYTES_DEFAULT } from '../../model/limits.ts';
import type { ChaosOptions, ChaosReport } from '../../model/operations/chaos.ts';
import type { Settings } from '../../settings/settings.ts';
import { startCluster, type TestCluster } from '../cluster.ts';
import { adminApisOf, CALLBOARD, createLogin } from './accounts.ts';
import { History, unquoted } from './history.ts';
import { createTopics, type Destination } from './messages/destination.ts';
import { Load } from './messages/load.ts';
import { type Messages, NumberedMessages, sizeProblemOf, TemplateMessages } from './messages/messages.ts';
import { type Options, withDefaults } from './options.ts';
import type { Run, Stage } from './parts.ts';
import { waitForPlugin, waitForPluginResult } from './plugin/waits.ts';
import { Links } from './program/links.ts';
import { type Environment, runCommand } from './program/process-group.ts';
import { Program } from './program/program.ts';
import { Traffic } from './program/traffic.ts';
import { reportExit, waitForDestination, waitForFirstResult } from './program/waits.ts';
import { injectFaults, restartNodes } from './schedule.ts';
import { nodeSettings, programEnvironment } from './setup.ts';
import { checkApplicationRule } from './verdict/application-rule.ts';
import { checkBroker, checkConsumer, explain } from './verdict/checks.ts';
import { CommandResults, type Results, TopicResults } from './verdict/results.ts';
import { recipientsOf } from './verdict/traces.ts';

const PROGRESS_MS = 5_000;
const LOG_CHARS_MAX = 20_000;
const SETUP_MS_MAX = 300_000;

type Plan = Pick<Stage, 'options' | 'history' | 'messages' | 'links' | 'traffic' | 'program'>;

/**
 * Starts a local cluster, injects faults, and checks that the broker and the program lose no message.
 * @throws RangeError or ConfigError for invalid options, and the reason of an aborted signal. A failed check, and a run
 * that could not finish, are reported in the result instead.
 */
export async function runChaos(given: ChaosOptions = {}): Promise<ChaosReport> {
  const options = withDefaults(given);
  const messages = options.isApplication ? new TemplateMessages(options) : new NumberedMessages();
  const history = new History(options);
  const traffic = new Traffic(messages, history);
  let program: Program | undefined;
  // The user's commands can reach the links too, and what they read is no delivery to the application.
  const links = new Links((socket) =>
    program === undefined || history.isCheckRunning ? undefined : traffic.observe(() => program?.ownerOf(socket)),
  );
  try {
    const settings = await nodeSettings(options, options.nodes, links);
    checkSize(messages, options, settings);
    if (options.program && !options.testsPlugin) {
      const environments = Array.from({ length: options.copies }, (_, index) =>
        programEnvironment(settings, options, index + 1, links.frontOf),
      );
      program = new Program(options, environments, messages, history);
      program.onExit = (end) => reportExit({ history, options }, end);
    }
    await runOnCluster({ options, history, messages, links, traffic, program }, settings);
  } finally {
    links.close();
  }
  return history.report(options.seed, options);
}

/** Refuses at once what the run's own topic cannot take. A topic that the user's commands create is checked once it exists. */
function checkSize(messages: Messages, options: Options, [settings]: readonly Partial<Settings>[]): void {
  const isOwnTopic = (options.setup ?? options.queue ?? options.exchange ?? options.mqttName) === undefined;
  const isProtocolTopic = [settings?.['mqtt.topic'] ?? 'mqtt', 'amqp'].includes(options.topic);
  const limit = settings?.['topics.batchBytesMax'] ?? BATCH_BYTES_DEFAULT;
  const problem = sizeProblemOf(messages, limit, `the topic ${options.topic}`);
  if (isOwnTopic && !isProtocolTopic && problem !== undefined) throw new RangeError(problem);
}

async function runOnCluster(plan: Plan, settings: readonly Partial<Settings>[]): Promise<void> {
  const { options, history, links } = plan;
  const { nodes, seed, signal, onProgress } = options;
  let cluster: TestCluster | undefined;
  let client: Client | undefined;
  try {
    onProgress?.(`starting ${nodes} nodes, with seed ${seed}`);
    cluster = await startCluster({ nodes, ports: options.ports, settings: (node) => settings[node - 1] ?? {} });
    const transport: Transport = {
      open: (server, handlers) => tcp.open({ ...server, port: links.behind(server.port) }, handlers),
    };
    const login = await createLogin(cluster);
    client = await connect({ servers: cluster.servers, transport, ...login });
    const credentials = login && { CALLBOARD_USER: login.user, CALLBOARD_PASSWORD: login.password };
    const environment = { ...programEnvironment(settings, options, 1), ...credentials };
    await runProgram({ ...plan, cluster, client, adminApis: adminApisOf(cluster, login) }, environment);
  } catch (error) {
    if (signal?.aborted) {
      history.unfinished.add('the run was interrupted');
      options.onInterrupted?.(history.report(seed, options));
      throw error;
    }
    // The error of a node that does not start ends with its log.
    const [reason = '', ...log] = (error as Error).message.split('\n');
    const cause = log.find((line) => /^\w*Error: /.test(line));
    history.unfinished.add(cause === undefined ? reason.replace(/:$/, '') : `${reason} ${cause}`);
    history.nodeLogs = [log.join('\n')];
  } finally {
    if (
      cluster !== undefined &&
      (history.unfinished.size > 0 || history.explanations.some(({ party }) => party !== 'application'))
    )
      history.nodeLogs = cluster.nodes.map(({ id, log }) => `node ${id}\n${log.slice(-LOG_CHARS_MAX)}`);
    await Promise.allSettled([client?.close({ signal: AbortSignal.timeout(2_000) })]);
    await cluster?.stop();
  }
}

/** @param environment for the user's commands, with the nodes' own addresses and the run's login. */
async function runProgram(
  parts: Plan & Pick<Stage, 'cluster' | 'client' | 'adminApis'>,
  environment: Environment,
): Promise<void> {
  const { options, history, program, client, cluster } = parts;
  let waitingFor = '';
  const stage: Stage = {
    ...parts,
    show: (text) => options.onProgress?.(`${(history.elapsedMs / 1_000).toFixed(1)} s: ${text}`),
    sleep: (ms) => sleep(ms, undefined, { signal: options.signal }),
    waiting(text) {
      waitingFor = text && `; waiting ${text}`;
    },
  };
  const prepare = (title: string, command: string | readonly string[]): Promise<string> =>
    runCommand(command, environment, SETUP_MS_MAX, options.signal).catch((error: Error) => {
      options.signal?.throwIfAborted();
      throw new Error(`${title} ${error.message}`);
    });
  const apply = (file: string) => prepare('apply', [...CALLBOARD, 'apply', file, '--admin', cluster.node(1).adminUrl]);
  // A cluster that has just started on a busy machine may drop the request, and a repeat makes the remaining changes.
  if (options.apply !== undefined) await apply(options.apply).catch(() => apply(options.apply as string));
  if (options.setup !== undefined) await prepare('the setup command', options.setup);
  const mqttTopic = cluster.node(1).settings['mqtt.topic'] ?? 'mqtt';
  await createTopics(client, options, mqttTopic);
  const progress = setInterval(() => {
    const sent = history.sent.size > 0 ? `, ${history.sent.size} sent by the program` : '';
    stage.show(
      `${history.acknowledged.length} acknowledged, ${history.consumer.values.size} processed${sent}${waitingFor}`,
    );
  }, PROGRESS_MS);
  try {
    history.restartClock();
    for (let copy = 1; copy <= options.copies; copy++) program?.start(copy);
    const destination = await (options.testsPlugin ? waitForPlugin(stage) : waitForDestination(stage, mqttTopic));
    if (!options.isApplication) history.restartClock();
    if (destination !== undefined) await runLoad(withLoad(stage, destination, environment), environment);
  } finally {
    history.hasEnded = true;
    clearInterval(progress);
    await program?.stop();
  }
}

function withLoad(stage: Stage, destination: Destination, environment: Environment): Run {
  const { options, history, client, adminApis, messages } = stage;
  const { name, settings } = destination.topic;
  const tooLarge = sizeProblemOf(messages, settings.batchBytesMax, `the topic ${name}`);
  if (tooLarge !== undefined) throw new Error(tooLarge);
  const load = new Load(client, destination, messages, history, options);
  let results: Results | undefined;
  if (options.results !== undefined) results = new CommandResults(options.results, environment, messages, history);
  if (options.outputTopic !== undefined)
    results = new TopicResults(options.outputTopic, client, load, messages, history, options);
  const isOfApplication = (recipient: string): boolean =>
    options.testsPlugin
      ? recipient.startsWith('plugin.')
      : recipient === (options.queue ?? recipient) && !/^(plugin|connector)\./.test(recipient);
  const trace: Run['trace'] = async (id) => {
    const place = load.placeOf(id);
    const all = place && (await recipientsOf(adminApis[0], place));
    return all && { atMs: history.elapsedMs, recipients: all.filter(({ name }) => isOfApplication(name)) };
  };
  return { ...stage, load, results, trace, tracesAtKill: new Map() };
}

async function runLoad(run: Run, environment: Environment): Promise<void> {
  const { options, history, load, program } = run;
  const onError = history.failed('the consumer');
  const consumer =
    program || options.testsPlugin
      ? undefined
      : run.client.consumer({
          group: 'chaos',
          topics: [options.topic],
          from: 'begin',
          ...(options.isRolling && { onError }),
        });
  try {
    load.start();
    consumer?.run((message) => history.recordProcessed(unquoted(message.text() ?? ''))).catch(onError);
    await (options.testsPlugin ? waitForPluginResult(run) : waitForFirstResult(run));
    if (history.isWarmingUp) return;
    await (options.isRolling ? restartNodes(run) : injectFaults(run));
    run.show('checking the history');
    await checkConsumer(run);
    await checkApplicationRule(run, environment);
    await consumer?.close().catch(onError);
    await program?.stop();
    await checkBroker(run);
    await explain(run);
  } finally {
    load.stop();
    await run.results?.close();
  }
}
