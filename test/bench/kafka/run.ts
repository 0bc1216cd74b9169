/**
 * `npm run bench:kafka`: installs Apache Kafka and compares it with Callboard using the same clients. Prints the
 * results even if interrupted. Missed targets do not fail the command.
 */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { machineText, needDisk, warmDisk } from '../machine.ts';
import { checkMarks, pasteInto } from '../paste.ts';
import { Progress } from '../progress.ts';
import { Broker, type BrokerName, type BrokerOptions } from './broker.ts';
import { chartSvg } from './chart.ts';
import { allFootprints } from './footprint.ts';
import { figuresText, mergeReports, type Report, summaryText } from './report.ts';
import { type Outcome, runFootprint, runSeries, uncountedRounds } from './rounds.ts';
import { allSeries } from './series.ts';
import { install } from './tools.ts';

const HELP = `Usage: npm run bench:kafka -- [options]
Needs Java 25, Maven, Go, gcc, Python with pip, and a Debian for the source of rdkafka_performance.

  --quick          2 pairs of shorter runs: about a third of the time
  --pairs N        counted runs of each side (default 5)
  --share N        fraction of the full run length (default 1; quick 0.3)
  --ceiling        also run produce series on a minimal Node server, as an upper bound
  --only TEXT      only benchmarks whose name contains TEXT; may be given several times
  --list           list the benchmark names
  --tools FOLDER   where Kafka and the clients are installed (default ~/.cache/callboard-bench)
  --data FOLDER    parent of the data folders (default the system's temporary folder)
  --node-flag F    Node flag for Callboard, such as --cpu-prof; may be given several times
  --json FILE      write all results, updated during the run
  --markdown FILE  pastes the tables between the marks of FILE: <!-- bench:kafka-summary -->, <!-- bench:kafka-figures -->
  --chart FILE     draws the ratios as an SVG bar chart
  --from FILE      takes the figures of an earlier --json instead of measuring; several files are merged`;

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    pairs: { type: 'string' },
    share: { type: 'string' },
    ceiling: { type: 'boolean', default: false },
    only: { type: 'string', multiple: true, default: [] },
    list: { type: 'boolean', default: false },
    tools: { type: 'string', default: join(homedir(), '.cache', 'callboard-bench') },
    data: { type: 'string', default: tmpdir() },
    'node-flag': { type: 'string', multiple: true, default: [] },
    json: { type: 'string' },
    markdown: { type: 'string' },
    chart: { type: 'string' },
    from: { type: 'string', multiple: true },
    help: { type: 'boolean', default: false },
  },
});

/** Required free space. Kafka removes a deleted topic's files only after a minute. */
const DISK_GIGABYTES = 40;
const rounds = Math.trunc(Number(values.pairs ?? (values.quick ? 2 : 5)));
const share = Number(values.share ?? (values.quick ? 0.3 : 1));
if (!(rounds >= 1 && share > 0)) throw new Error('--pairs must be at least 1 and --share above 0');

const isWanted = ({ name }: { readonly name: string }): boolean =>
  values.only.length === 0 || values.only.some((text) => name.includes(text));

const series = allSeries(share, values.ceiling).filter(isWanted);
const footprints = allFootprints(share).filter(isWanted);
if (series.length + footprints.length === 0) throw new Error('--only matches nothing; see --list');

const START_SECONDS = 15;
const plannedSeconds = [
  ...series.map((one) => one.seconds * one.sides.length * (uncountedRounds(one) + rounds)),
  ...footprints.map((one) => one.seconds * one.sides.length * Math.min(rounds, one.roundsMax)),
].reduce((sum, seconds) => sum + seconds, START_SECONDS);

const say = (text: string): void => void process.stderr.write(`${new Date().toISOString().slice(11, 19)} ${text}\n`);

class Comparison {
  readonly #options: BrokerOptions;
  readonly #began = new Date();
  readonly #outcomes = new Map<string, Outcome>();
  readonly #disk: number[] = [];
  readonly #failures: string[] = [];
  readonly #repeated: string[] = [];
  readonly #progress = new Progress(plannedSeconds);

  constructor(options: BrokerOptions) {
    this.#options = options;
  }

  get report(): Report {
    const [outcomes, failures, repeated] = [[...this.#outcomes.values()], this.#failures, this.#repeated];
    return { machine: machineText(), began: this.#began.toISOString(), disk: this.#disk, outcomes, failures, repeated };
  }

  /** The brokers stay warm across series. Start-up and memory measurements start their own. */
  async run(): Promise<void> {
    this.#progress.step('starting both', START_SECONDS);
    if (series.length > 0) {
      const make = (name: BrokerName): Broker => new Broker(name, this.#options);
      const brokers = { callboard: make('callboard'), kafka: make('kafka'), ceiling: make('ceiling') };
      const wanted = [...new Set(series.flatMap(({ sides }) => sides.map(({ broker }) => brokers[broker])))];
      for (const broker of wanted) await broker.start();
      for (const one of series)
        await this.#attempt(one.name, async () => {
          for (const broker of wanted) if (!broker.isRunning) await broker.start();
          await runSeries(one, { ...this.#table, options: this.#options, brokers });
        });
      for (const broker of Object.values(brokers)) await broker.dispose('SIGTERM');
    }
    for (const one of footprints) await this.#attempt(one.name, () => runFootprint(one, this.#table, this.#options));
  }

  get #table() {
    const keep = (outcome: Outcome): void => {
      this.#outcomes.set(outcome.name, outcome);
      this.#write();
    };
    const repeated = (text: string): void => {
      this.#repeated.push(text);
      say(`retrying: ${text}`);
    };
    return { rounds, share, progress: this.#progress, say, repeated, keep };
  }

  async #attempt(name: string, take: () => Promise<void>): Promise<void> {
    try {
      this.#disk.push(warmDisk(this.#options.below, 1));
      await take();
    } catch (error) {
      const why = error instanceof Error ? error.message : String(error);
      this.#failures.push(`${name}: ${why}`);
      this.#write();
      say(`${name} failed: ${why}`);
    }
  }

  #write(): void {
    if (values.json !== undefined) writeFileSync(values.json, `${JSON.stringify(this.report, null, 1)}\n`);
  }

  get isWhole(): boolean {
    return this.#failures.length === 0;
  }
}

function printReport(report: Report): void {
  const parts = { 'kafka-summary': summaryText(report, false), 'kafka-figures': figuresText(report) };
  console.log(`${parts['kafka-figures']}\n\n${summaryText(report)}`);
  if (values.markdown !== undefined) pasteInto(values.markdown, parts);
  if (values.chart !== undefined) writeFileSync(values.chart, chartSvg(report));
}

async function measure(): Promise<void> {
  needDisk(values.data, Math.ceil(DISK_GIGABYTES * share));
  const tools = install(values.tools, say);
  const below = mkdtempSync(join(values.data, 'bench-kafka-'));
  process.once('exit', () => rmSync(below, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 }));
  const comparison = new Comparison({ below, tools, nodeFlags: values['node-flag'] });
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.once(signal, () => {
      printReport(comparison.report);
      process.exit(130);
    });
  await comparison.run();
  printReport(comparison.report);
  if (!comparison.isWhole) process.exitCode = 1;
}

if (values.help) console.log(HELP);
else if (values.list) for (const { name } of [...series, ...footprints]) console.log(name);
else {
  if (values.markdown !== undefined) checkMarks(values.markdown, ['kafka-summary', 'kafka-figures']);
  if (values.from === undefined) await measure();
  else printReport(mergeReports(values.from.map((file) => JSON.parse(readFileSync(file, 'utf8')) as Report)));
}
