/** `npm run test:hosts`: a cluster on separate hosts under random faults. Needs Linux and root. */
import { spawnSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { FAULTS } from './faults.ts';
import { createHosts } from './host.ts';
import { Trial, type TrialOptions } from './trial.ts';

function number(text: string): number {
  if (!(Number(text) >= 0)) throw new InvalidArgumentError('Expected a number.');
  return Number(text);
}

const kinds = Object.keys(FAULTS);
const options = new Command('npm run test:hosts --')
  .option('--minutes <n>', 'how long to inject faults', number, 10)
  .addOption(new Option('--nodes <n>', 'number of hosts').choices(['3', '4', '5']).default('3'))
  .addOption(new Option('--transport <name>', 'between the nodes').choices(['tcp', 'nats']).default('tcp'))
  .addOption(new Option('--fault <names...>', 'the faults to inject').choices(kinds).default(kinds, 'all'))
  .option('--seed <n>', 'determines the order, targets and lengths of the faults', number, randomInt(1e9))
  .option('--upgrade-from <folder>', 'start with this checkout, and upgrade one node at a time', (path) =>
    resolve(path),
  )
  .parse()
  .opts<TrialOptions & { nodes: string }>();

/** Runs this script again as process 1 of new namespaces, with which all its processes, links and mounts end. */
function enterNamespaces(): never {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-hosts-'));
  const flags = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
  process.on('SIGINT', () => {});
  const { status, error } = spawnSync('unshare', [...flags, ...process.argv], {
    stdio: 'inherit',
    env: { ...process.env, HOSTS_FOLDER: folder },
  });
  for (const name of readdirSync(folder)) if (!name.endsWith('.log')) rmSync(join(folder, name), { recursive: true });
  if (status === 0) rmSync(folder, { recursive: true });
  else console.log(error?.message ?? `The logs are in ${folder}.`);
  process.exit(status ?? 1);
}

const hosts = createHosts(Number(options.nodes), process.env.HOSTS_FOLDER ?? enterNamespaces());

function exit(error?: Error): never {
  // A process that writes to a frozen disk cannot be killed.
  for (const host of hosts) host.repair();
  console.log(`${error ? `${error.stack}\nFAILED` : 'PASSED'} with seed ${options.seed}`);
  process.exit(error ? 1 : 0);
}

for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => exit(new Error('interrupted')));
process.on('uncaughtException', exit);
await new Trial(hosts, options).run().then(() => exit(), exit);
