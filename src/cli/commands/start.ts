/** `callboard start`: starts a node, prints its addresses and durability guarantee, and shuts it down on a signal. */
import { type Command, Option } from 'commander';
import { connectableHost, formatHostPort } from '../../base/host-port.ts';
import { formatListener, openListeners } from '../../model/listeners.ts';
import { MANUAL_INDEX, webPathOf } from '../../model/manual/manual.ts';
import { fileUrlOf } from '../../model/manual/manual-file.ts';
import { type CommandContext, command, print } from '../command.ts';
import type { Dependencies, RunningNode, StartFlags } from '../dependencies.ts';
import { CommandError, exitCodeOf } from '../exit.ts';

export function startCommand(context: CommandContext): Command {
  const start = command('start', 'Start a node and serve until Ctrl-C or SIGTERM.', [
    'callboard start',
    'callboard start --data /var/lib/callboard --shards 4',
    'callboard start --plugins my-plugin.ts --plugin-watch',
    'CALLBOARD_NATIVE_PORT=7700 callboard start --config callboard.yaml',
  ]);
  return withSettings(start, context.dependencies).action(async (_options: unknown, self: Command) => {
    await serve(context, flagsOf(self, context.dependencies), self.optsWithGlobals<{ json?: boolean }>().json === true);
  });
}

const RANKS = { high: 0, medium: 1, low: 2 };

/** Adds a flag for every setting. */
export function withSettings(target: Command, { settings }: Dependencies): Command {
  target.option('--config <file>', 'YAML settings file (default: callboard.yaml, if it exists)');
  for (const setting of settings.toSorted((a, b) => RANKS[a.importance] - RANKS[b.importance])) {
    const { flag, description, defaultText, isSwitch, allowed, importance } = setting;
    const value = allowed.startsWith('true or false') && defaultText !== 'true' ? '[value]' : '<value>';
    const help = defaultText === '' ? description : `${description} (default: ${defaultText})`;
    target.addOption(new Option(isSwitch ? flag : `${flag} ${value}`, help).hideHelp(importance !== 'high'));
  }
  return target
    .option('--help-all', `list all ${settings.length} settings`)
    .on('option:help-all', () => {
      for (const option of target.options) option.hideHelp(false);
      target.configureHelp({ ...target.configureHelp(), showGlobalOptions: true }).help();
    })
    .addHelpText(
      'after',
      '\nEvery flag is also a key of the settings file and an environment variable: --native-port, native.port,\nCALLBOARD_NATIVE_PORT. Flags win over the environment, the environment over the file. See "callboard config".',
    );
}

export function flagsOf(self: Command, { settings }: Dependencies): StartFlags {
  const given = self.opts<Record<string, unknown>>();
  const flags = settings.flatMap(({ key, flag }): [string, unknown][] => {
    const option = self.options.find((one) => one.long === flag);
    const value = option === undefined ? undefined : given[option.attributeName()];
    return value === undefined ? [] : [[key, value]];
  });
  const config = given.config;
  return { settings: Object.fromEntries(flags), ...(typeof config === 'string' ? { config } : {}) };
}

const LOG_HINT = 'See its log above.';
const reason = (error: Error | null): string => (error === null ? '' : `: ${error.message}`);

async function serve(context: CommandContext, flags: StartFlags, json: boolean): Promise<void> {
  const { dependencies, console, interrupted } = context;
  const asked = new Promise<'asked'>((resolve) => interrupted.addEventListener('abort', () => resolve('asked')));
  const node = await dependencies.startNode(flags);
  const { stop, ended, ...facts } = node;
  print(context, json, { version: dependencies.version, ...facts }, () => banner(dependencies.version, node));
  const early = interrupted.aborted ? 'asked' : await Promise.race([asked, ended]);
  if (early !== 'asked')
    throw new CommandError(exitCodeOf(early), `the node stopped unexpectedly${reason(early)}`, LOG_HINT);
  if (!json) console.errors.write('Stopping: finishing in-flight requests. Press Ctrl-C again to exit immediately.\n');
  await node.stop();
  const failure = await ended;
  if (failure !== null)
    throw new CommandError(exitCodeOf(failure), `the node did not stop cleanly${reason(failure)}`, LOG_HINT);
  if (!json) console.errors.write('Stopped.\n');
}

function banner(version: string, node: RunningNode): string {
  const shards = node.shards === 1 ? '1 shard' : `${node.shards} shards`;
  const native = formatHostPort(node.native.host, node.native.port);
  const kafka = node.kafka === null ? '' : `, ${formatHostPort(node.kafka.host, node.kafka.port)} (Kafka)`;
  const others = openListeners(node.listeners ?? [])
    .filter(({ name }) => name !== 'native' && name !== 'kafka')
    .map((listener) => `, ${formatListener(listener)}`);
  const management = node.managementPort ? `, port ${node.managementPort} (RabbitMQ's management API)` : '';
  // No certificate names a wildcard address.
  const local = formatHostPort(connectableHost(node.native.host), node.native.port);
  const server = node.tls?.includes('native') ? `tls://${local}` : local;
  const elsewhere = server === '127.0.0.1:7625' ? '' : ` --server ${server}`;
  const scheme = node.tls?.includes('admin') ? 'https' : 'http';
  const portal = `${scheme}://${formatHostPort(connectableHost(node.admin.host), node.admin.port)}`;
  return `Callboard ${version}: ${node.clusterNode ? `cluster node ${node.clusterNode}` : 'one node'}, ${shards}, Node ${process.versions.node}
  clients  ${native} (native protocol)${kafka}${others.join('')}
  admin    ${scheme}://${formatHostPort(node.admin.host, node.admin.port)} (${node.portal === false ? '' : 'portal, /api/v1, '}/health/live, /health/ready, /metrics)${management}
  manual   ${node.portal === false ? fileUrlOf(MANUAL_INDEX) : `${portal}/${webPathOf(MANUAL_INDEX)}`}
  data     ${node.folder} (${node.storage === 'direct' ? 'written directly' : 'written through the page cache'})
  an ack   ${ackGuarantee(node)}

Try in another terminal${node.auth ? ', with CALLBOARD_USER and CALLBOARD_PASSWORD set' : ''}:
  npx callboard pub orders "hello"${elsewhere}
  npx callboard sub orders --from beginning${elsewhere}
`;
}

/** Describes what an acknowledgement guarantees under the default topic settings. */
function ackGuarantee({ engine, durability, flushIntervalMs }: RunningNode): string {
  if (engine === 'memory') return 'means that the record is in memory; records are lost when the node stops';
  if (engine === 'remote') return 'means that the record is in the remote store';
  if (durability === 'fsync')
    return 'means that the record is on disk, fsynced (unless topic settings or altered defaults override this)';
  return `means that the record has been written; it is fsynced within ${flushIntervalMs} ms`;
}
