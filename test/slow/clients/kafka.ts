/** The Kafka part of `npm run test:clients:all`: plays every scenario with a client, and keeps the table of results. */
import { type Client, install, KAFKA_READERS } from './clients.ts';
import { type Deployment, deploy } from './deployment.ts';
import { Driver, Unsupported } from './driver.ts';
import { readBy, scenarios } from './scenarios.ts';
import { isAsked, type Run, type Scenario } from './stage.ts';

const SCENARIO_MS_MAX = 600_000;
const SETTINGS = {
  'topics.partitions': 1,
  // Gives KIP-848 consumers the same 6 s session timeout that the classic consumers request.
  'groups.sessionMs': 6_000,
  'groups.sessionMsMin': 6_000,
  'groups.heartbeatMs': 500,
  'groups.heartbeatMsMin': 500,
};

interface Played {
  readonly client: Client;
  readonly scenario: string;
  readonly nodes: number;
  readonly mark: 'yes' | 'none' | 'FAILED';
  /** The reason for a failure or skip, or a remark on a pass. */
  readonly why: string;
}

const played: Played[] = [];

/** @throws after the last scenario, if any failed. */
export async function checkKafkaClient(name: string, run: Run): Promise<void> {
  const client = install(name, run);
  const wanted = [...scenarios, ...KAFKA_READERS.map((reader) => readBy(reader, () => install(reader, run)))].filter(
    (scenario) => isAsked(scenario.name, run.scenarios) && (scenario.only ?? name) === name,
  );
  if (wanted.length === 0) throw new Error('--scenario matches nothing that this client plays');
  const first = played.length;
  const deployment = await deploy(run.nodes, SETTINGS);
  try {
    for (const scenario of wanted) {
      const began = Date.now();
      const { mark, why } = await play(deployment, client, scenario);
      played.push({ client, scenario: scenario.name, nodes: run.nodes, mark, why });
      run.say(`${name}: ${scenario.name}: ${mark} ${why} (${Date.now() - began} ms)`);
    }
  } finally {
    await deployment.stop();
  }
  const failed = played.slice(first).filter(({ mark }) => mark === 'FAILED');
  if (failed.length > 0) throw new Error(failed.map(({ scenario, why }) => `${scenario}: ${why}`).join('\n'));
}

async function play(deployment: Deployment, client: Client, scenario: Scenario): Promise<Pick<Played, 'mark' | 'why'>> {
  const drivers: Driver[] = [];
  const start = (other = client, broker = deployment.kafka): Driver => {
    const driver = new Driver(other.command, broker);
    drivers.push(driver);
    return driver;
  };
  const late = setTimeout(() => void Promise.all(drivers.map((driver) => driver.crash())), SCENARIO_MS_MAX);
  try {
    const remarks: string[] = [];
    const remark = (words: string): void => void remarks.push(words);
    await scenario.play({ deployment, start, client, remark, topic: `clients-${played.length}` });
    return { mark: 'yes', why: remarks.join(', ') };
  } catch (error) {
    if (error instanceof Unsupported) return { mark: 'none', why: error.message };
    return { mark: 'FAILED', why: error instanceof Error ? error.message : String(error) };
  } finally {
    clearTimeout(late);
    await Promise.all(drivers.map((driver) => driver.crash()));
  }
}

/** The results so far in Markdown, or null if there are none. A cell names the node counts if their results differ. */
export function kafkaTable(): string | null {
  if (played.length === 0) return null;
  const clients = [...new Set(played.map(({ client }) => client))];
  const textOf = ({ mark, why }: Played): string => (mark === 'yes' && why !== '' ? `yes, ${why}` : mark);
  const cell = (name: string, client: Client): string => {
    const runs = played.filter((one) => one.scenario === name && one.client === client);
    const texts = new Set(runs.map(textOf));
    return texts.size > 1 ? runs.map((one) => `${one.nodes}: ${textOf(one)}`).join('; ') : [...texts].join();
  };
  const rows = [
    ['', ...clients.map(({ name }) => name)],
    ['---', ...clients.map(() => '---')],
    ...[...new Set(played.map(({ scenario }) => scenario))].map((name) => [
      name,
      ...clients.map((client) => cell(name, client)),
    ]),
  ];
  const versions = clients.map(({ name, version }) => `${name} ${version}`).join(', ');
  const nodes = [...new Set(played.map((one) => one.nodes))].join(' and ');
  const table = rows.map((cells) => `| ${cells.join(' | ')} |`).join('\n');
  return `${new Date().toISOString().slice(0, 10)}, node counts ${nodes}: ${versions}.\n\n${table}`;
}
