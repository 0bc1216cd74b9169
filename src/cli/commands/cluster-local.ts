/** `callboard cluster local`: runs a cluster of ordinary nodes on this machine, for trying things out. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command } from 'commander';
import { type CommandContext, command, globalsOf, print } from '../command.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { parseCount } from '../parse.ts';
import { askHealth } from './health.ts';
import { flagsOf, withSettings } from './start.ts';

const NODES_MAX = 7;
/** Long enough to see the cluster work without the node. */
const RESTART_MS = 10_000;

interface LocalNode {
  readonly node: number;
  /** A listener that is disabled has no port. */
  ports: Readonly<Record<'native' | 'cluster' | 'admin', number> & { kafka?: number }>;
  /** The flags that move the ports which it would share with the other nodes. */
  moved?: string[];
  pid?: number | undefined;
  /** The URL of its admin port, once the node is ready. */
  portal?: string | undefined;
}

export function localClusterCommand(context: CommandContext): Command {
  return command(
    'local',
    'Run a cluster on this machine until Ctrl-C. A node that you kill restarts after 10 seconds.',
    ['callboard cluster local', 'callboard cluster local --nodes 5 -- --cluster-nats nats://127.0.0.1:4222'],
  )
    .argument('[flags...]', 'flags of "callboard start" for every node')
    .option('--nodes <count>', `1 to ${NODES_MAX}`, '3')
    .option('--data <folder>', "parent of the nodes' data folders", './data-cluster')
    .option('--port-offset <number>', 'added to every port', '0')
    .action(async (extra: string[], flags: Record<'nodes' | 'data' | 'portOffset', string>, self: Command) => {
      const length = parseCount(flags.nodes, 1, 'node count');
      const offset = parseCount(flags.portOffset, 0, 'port offset');
      if (length > NODES_MAX) throw usage(`--nodes is ${length}; expected 1 to ${NODES_MAX}`);
      const nodes = Array.from({ length }, (_, index): LocalNode => {
        const native = offset + 7625 + 100 * index;
        return {
          node: index + 1,
          ports: { native, cluster: native + 1, kafka: offset + 9092 + index, admin: offset + 7680 + index },
        };
      });
      const common = [
        '--cluster-join',
        nodes.map(({ ports }) => `127.0.0.1:${ports.cluster}`).join(),
        '--shards=1',
        '--log-level=warn',
        '--log-format=pretty',
      ];
      const flagsFor = ({ node, ports, moved = [] }: LocalNode): string[] => [
        ...Object.entries(ports).map(([name, port]) => `--${name}-port=${port}`),
        `--data=${join(flags.data, `node-${node}`)}`,
        `--cluster-advertised=127.0.0.1:${ports.cluster}`,
        ...common,
        ...extra,
        ...moved,
      ];
      for (const node of nodes) Object.assign(node, await portsWith(context, flagsFor(node), node));
      await runNodes(context, nodes, globalsOf(self, context).json, flagsFor);
    });
}

/** The user's flags, the environment and a settings file may move or disable a listener. Each node adds 100 to such ports. */
export async function portsWith({ dependencies }: CommandContext, flags: string[], { node, ports }: LocalNode) {
  const start = withSettings(new Command().exitOverride().configureOutput({ writeErr() {} }), dependencies);
  try {
    start.parseOptions(flags);
  } catch (error) {
    throw usage((error as Error).message.replace(/^error: /, ''));
  }
  const settings = await dependencies.settingsInForce(flagsOf(start, dependencies));
  const read = (name: string): unknown => settings.find(({ key }) => key === name)?.value;
  const moved = new Map<string, number>();
  for (const { key, value, from } of node === 1 ? [] : settings) {
    const isShared = /(\.p|P)ort$/.test(key) && Number(value) > 0 && !Object.values(ports).includes(Number(value));
    // Giving a disabled protocol a port would enable it.
    const isOpen = from !== 'default' || read(key.replace(/\..*/, '.enabled')) !== false;
    if (isShared && isOpen) moved.set(key, Number(value) + 100 * (node - 1));
  }
  const port = (listener: string): number => moved.get(`${listener}.port`) ?? Number(read(`${listener}.port`));
  const kafka = read('kafka.enabled') === true && { kafka: port('kafka') };
  return {
    ports: { native: port('native'), cluster: port('cluster'), ...kafka, admin: port('admin') },
    moved: dependencies.settings.flatMap(({ key, flag }) => (moved.has(key) ? `${flag}=${moved.get(key)}` : [])),
  };
}

async function runNodes(
  context: CommandContext,
  nodes: LocalNode[],
  json: boolean,
  flagsFor: (node: LocalNode) => string[],
): Promise<void> {
  const failed = new AbortController();
  const signal = AbortSignal.any([context.signal, failed.signal]);
  const supervise = async (node: LocalNode): Promise<void> => {
    const log = (line: string): void => void context.console.errors.write(`node ${node.node}: ${line}\n`);
    while (!signal.aborted) {
      // Detached, so that Ctrl-C reaches a node only once, from here. A second signal would make it exit uncleanly.
      const child = spawn(process.execPath, [process.argv[1] as string, 'start', ...flagsFor(node)], {
        detached: true,
        stdio: ['ignore', 'ignore', 'pipe'],
      });
      const stop = (): void => void child.kill('SIGTERM');
      if (node.pid !== undefined) log(`restarted as process ${child.pid}`);
      node.pid = child.pid;
      signal.addEventListener('abort', stop);
      createInterface({ input: child.stderr }).on('line', log);
      const [code] = await once(child, 'close');
      signal.removeEventListener('abort', stop);
      if (code) failed.abort(new CommandError(EXIT.failed, `node ${node.node} exited with status ${code}`));
      if (!signal.aborted) log(`ended; restarting in ${RESTART_MS / 1_000} s`);
      await Promise.allSettled([sleep(RESTART_MS, undefined, { signal })]);
    }
  };
  const ended = Promise.all(nodes.map(supervise));
  for (const node of nodes)
    while (!signal.aborted) {
      node.portal = await readyAt(node.ports.admin, signal);
      if (node.portal !== undefined) break;
      await sleep(100);
    }
  if (!signal.aborted) print(context, json, { nodes }, () => banner(nodes));
  await ended;
  failed.signal.throwIfAborted();
}

/** Returns the URL of the admin port if its node is ready. The node's own flags decide whether that port has TLS. */
async function readyAt(port: number, signal: AbortSignal): Promise<string | undefined> {
  for (const url of [`http://127.0.0.1:${port}`, `https://127.0.0.1:${port}`]) {
    const [answer] = await Promise.allSettled([askHealth(`${url}/health/ready`, signal)]);
    if (answer.status === 'fulfilled') return answer.value.exitCode === EXIT.ok ? url : undefined;
  }
  return undefined;
}

function banner(nodes: readonly LocalNode[]): string {
  const rows = nodes.map(
    ({ node, pid, ports, portal, moved = [] }) =>
      `  node ${node}  process ${pid}  native 127.0.0.1:${ports.native}  ${ports.kafka ? `Kafka 127.0.0.1:${ports.kafka}  ` : ''}${[portal, ...moved].join('  ')}`,
  );
  return `The cluster is ready.
${rows.join('\n')}

Try in another terminal:
  export CALLBOARD_SERVER=${nodes.map(({ ports }) => `127.0.0.1:${ports.native}`).join()}
  npx callboard pub orders hello
  kill -9 ${nodes[0]?.pid}
  npx callboard sub orders --from beginning --count 1
  npx callboard cluster status`;
}
