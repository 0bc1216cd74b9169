/**
 * Runs the code blocks of a page in order, as a reader would: in an empty project where the package is installed, with
 * a fresh node on the default ports. Shell variables and the working directory carry over from block to block.
 *
 * Without a comment, `sh` runs with `bash -e`, `js` and `ts` run as a module, and all must exit with 0. `text` is not
 * run, and any other language is an error. HTML comments on the lines before a fence change that:
 *
 * - `file: NAME` saves the block in the project.
 * - `background: TEXT` starts the block and goes on once it has printed TEXT. It must not fail later.
 * - `output` waits until the previous block or a background block has printed each line. `…` matches anything.
 * - `fails` expects an exit status other than 0.
 * - `needs: PROGRAM…` skips the block and its output where a program is missing, unless REQUIRE_MANUAL_PROGRAMS is set.
 * - `continue` appends the block to the previous program, which runs once, where it begins.
 * - `fragment` checks only the syntax.
 * - `settings` checks a settings file. `settings: NAME=VALUE…` adds environment variables.
 * - `not run: REASON` and `run by: TEST` check only the syntax of a program and the `callboard` commands of a script.
 *
 * Two comments stand alone:
 *
 * - `stop: TEXT` interrupts the latest background block whose source contains TEXT, or the latest of all.
 * - `node: FLAGS` adds flags to the page's node, which starts before the first block that runs. `node: none` omits it.
 */
import { findProgram } from '../find-program.ts';
import { takeSlots } from '../slots.ts';
import { until } from '../until.ts';
import { missingLines, type Page, type Run, type Step } from './page.ts';
import { type Job, Project, type ProjectOptions, quote } from './project.ts';

const OUTPUT_SHOWN = 4_000;
const STARTS_CLUSTER = /callboard (cluster local|chaos)|startCluster\(|runChaos\(/;
/** The key of the page's node among the jobs, whose other keys are line numbers. */
const NODE = 0;
/** After this many times the timeout, a block's output no longer extends a wait. */
const TIMEOUTS_MAX = 3;

export interface RunOptions extends ProjectOptions {
  /** A wait fails when its block has printed nothing for this long. Default: 90,000. */
  readonly timeoutMs?: number;
  /** Receives a line for each skipped block. */
  readonly log?: (message: string) => void;
}

/** A background block may end by a signal, such as the `kill -9` of a later block. */
const hasFailed = (job: Job): boolean => (job.status() ?? 0) > 0 && (job.status() ?? 0) < 128;

class PageRun {
  readonly #page: Page;
  readonly #project: Project;
  readonly #options: RunOptions;
  readonly #jobs = new Map<number, Job>();
  readonly #background = new Set<number>();
  readonly #stopped = new Set<number>();

  constructor(page: Page, project: Project, options: RunOptions) {
    this.#page = page;
    this.#project = project;
    this.#options = options;
  }

  async run(): Promise<void> {
    for (const step of this.#page.steps) await this.#take(step);
    for (const line of [...this.#background].reverse()) await this.#stop(line, line);
  }

  /** Ends what is left, such as a process that a script started with `&`. */
  async end(): Promise<void> {
    for (const job of this.#jobs.values()) job.signal('SIGKILL');
    await until('the shells to end', () => [...this.#jobs.values()].every((job) => job.status() !== null));
  }

  async #take(step: Step): Promise<void> {
    if (step.kind === 'file') this.#project.save(step.name, step.code);
    else if (step.kind === 'run') await this.#run(step);
    else if (step.kind === 'stop') await this.#stop(step.line, step.of);
    else if (step.kind === 'output' && this.#jobs.has(step.of)) {
      const printed = (): string =>
        [step.of, ...this.#background].map((line) => this.#jobs.get(line)?.output()).join('\n');
      const absent = (): string[] => missingLines(step.code, printed());
      const message = (): string => `the output lacks these lines:\n${absent().join('\n')}`;
      // The page's node prints nothing that a block waits for.
      const writers = [...this.#jobs].filter(([line]) => line !== NODE).map(([, job]) => job);
      const isOver = (): boolean => !writers.some((job) => job.signal(0));
      await this.#wait(step.line, step.of, message, () => isOver() || absent().length === 0);
      if (absent().length > 0) throw this.#failure(step.line, step.of, message());
    }
  }

  async #run({ line, language, code, background, fails, needs }: Run): Promise<void> {
    const absent = needs.find((program) => findProgram(program) === undefined);
    if (absent !== undefined) {
      if (process.env.REQUIRE_MANUAL_PROGRAMS !== undefined)
        throw this.#failure(line, line, `${absent} is not installed`);
      this.#options.log?.(`${this.#page.path}:${line}: skipped, because ${absent} is not installed`);
      return;
    }
    const { nodeFlags } = this.#page;
    if (nodeFlags !== null && !this.#jobs.has(NODE))
      await this.#startInBackground(NODE, `exec callboard start ${nodeFlags}`, 'Try in another terminal');
    const script =
      language === 'sh' ? code : `exec node ${quote(this.#project.save(`line-${line}.m${language}`, code))}`;
    if (background !== null) return this.#startInBackground(line, script, background);
    const job = this.#project.start(script, true);
    this.#jobs.set(line, job);
    await this.#wait(
      line,
      line,
      () => 'the block did not end',
      () => job.status() !== null,
    );
    if ((job.status() !== 0) !== fails)
      throw this.#failure(line, line, `the block exited with status ${job.status()}${fails ? ', but must fail' : ''}`);
  }

  async #startInBackground(line: number, script: string, text: string): Promise<void> {
    const job = this.#project.start(script, false);
    this.#jobs.set(line, job);
    this.#background.add(line);
    const isReady = (): boolean => missingLines(text, job.output()).length === 0;
    const message = (): string => `the block did not print "${text}"`;
    await this.#wait(line, line, message, () => !job.signal(0) || isReady());
    if (!isReady()) throw this.#failure(line, line, message());
  }

  async #stop(line: number, of: number): Promise<void> {
    const job = this.#jobs.get(of);
    if (job === undefined || this.#stopped.has(of)) return;
    job.signal('SIGINT');
    await this.#wait(
      line,
      of,
      () => 'the background block did not end after SIGINT',
      () => !job.signal(0),
    );
    this.#stopped.add(of);
  }

  /** Waits for `isDone`, and fails as soon as a background block does. */
  async #wait(line: number, of: number, message: () => string, isDone: () => boolean): Promise<void> {
    const failed = (): [number, Job] | undefined =>
      [...this.#jobs].find(([at, job]) => this.#background.has(at) && hasFailed(job));
    const { timeoutMs = 90_000 } = this.#options;
    const printed = (): string | undefined => this.#jobs.get(of)?.output();
    const hasEnded = (): boolean => failed() !== undefined || isDone();
    try {
      for (const endsAt = performance.now() + TIMEOUTS_MAX * timeoutMs; !hasEnded(); ) {
        const before = printed();
        await until(() => hasEnded() || (printed() !== before && performance.now() < endsAt), { timeoutMs });
      }
    } catch {
      throw this.#failure(line, of, `timed out: ${message()}`);
    }
    const [at, job] = failed() ?? [];
    if (at === undefined) return;
    const name = at === NODE ? "the page's node" : 'the background block';
    throw this.#failure(at, at, `${name} exited with status ${job?.status()}`);
  }

  /** Shows the output of the block at `of`, and of the background blocks. */
  #failure(line: number, of: number, message: string): Error {
    const outputs = [...new Set([of, ...this.#background])].map((at) => {
      const name = at === NODE ? "the page's node" : `the block at line ${at}`;
      return `--- Output of ${name}:\n${this.#jobs.get(at)?.output().slice(-OUTPUT_SHOWN) ?? ''}`;
    });
    return new Error(`${this.#page.path}:${line || 1}: ${message}\n${outputs.join('\n')}`);
  }
}

/** @throws Error that names the page and line of the first block that fails, with its output. */
export async function runPage(page: Page, options: RunOptions = {}): Promise<void> {
  const project = await Project.create(page.text, options);
  const run = new PageRun(page, project, options);
  const release = await takeSlots(STARTS_CLUSTER.test(page.text) ? 3 : 1);
  try {
    await run.run();
  } finally {
    await run.end().finally(release);
    project.remove();
  }
}
