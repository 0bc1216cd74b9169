/** Runs jobs in the load generator process and adds the server's resource use to their results. */
import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { Candidate } from './candidate.ts';
import type { GeneratorEvent, Job, Result } from './job.ts';
import { type MachineCpu, machineCpu } from './machine.ts';

const GENERATOR = fileURLToPath(new URL('generator.ts', import.meta.url));
/** A job fails if it overruns its planned duration by this much. */
const GRACE_SECONDS = 90;

/** The result of one run. */
export interface Measured extends Result {
  /** The server's CPU time during the measurement. */
  readonly cpuSeconds: number;
  readonly rssPeakMib: number;
  /** Machine-wide CPU time and steal time during the measurement. */
  readonly machineCpuSeconds: number;
  readonly stolenSeconds: number;
}

/** A job without its port. */
export type Plan = Job extends infer J ? (J extends { port: number } ? Omit<J, 'port'> : never) : never;

interface Current {
  readonly candidate: Candidate;
  /** A `hold` job never reports `done`, so it completes at `end`. */
  readonly holds: boolean;
  readonly deadline: NodeJS.Timeout;
  resolve(measured: Measured): void;
  reject(error: Error): void;
  cpuAtBegin: number;
  machineAtBegin: MachineCpu;
  last: Measured | null;
}

/** The generator process. It starts on first use and is replaced after a failed job. */
export class Generator {
  #child: ChildProcess | null = null;
  #exited: Promise<void> = Promise.resolve();
  #current: Current | null = null;
  #errors = '';

  run(candidate: Candidate, plan: Plan): Promise<Measured> {
    if (this.#current !== null) throw new Error('the generator is busy');
    const { promise, resolve, reject } = Promise.withResolvers<Measured>();
    const holds = plan.kind === 'hold';
    const seconds = 'seconds' in plan ? plan.warmSeconds + plan.seconds : 0;
    const late = (): void => this.#fail(`timed out after ${seconds + GRACE_SECONDS} s`);
    const deadline = setTimeout(late, 1000 * (seconds + GRACE_SECONDS));
    const started = { cpuAtBegin: 0, machineAtBegin: machineCpu(), last: null };
    this.#current = { candidate, holds, deadline, resolve, reject, ...started };
    this.#child ??= this.#spawn();
    this.#child.stdin?.write(`${JSON.stringify({ ...plan, port: candidate.port })}\n`);
    return promise;
  }

  async end(): Promise<void> {
    this.#child?.kill('SIGKILL');
    await this.#exited;
  }

  #spawn(): ChildProcess {
    const child = spawn(process.execPath, [GENERATOR], { stdio: ['pipe', 'pipe', 'pipe'] });
    this.#errors = '';
    child.stderr.on('data', (text: Buffer) => {
      this.#errors = (this.#errors + text.toString()).slice(-4_000);
    });
    child.stdin.on('error', (error) => this.#fail(`failed to send the job: ${error.message}`));
    createInterface({ input: child.stdout }).on('line', (line) => this.#onEvent(JSON.parse(line) as GeneratorEvent));
    this.#exited = new Promise((resolve) => {
      child.once('close', () => {
        this.#child = null;
        this.#fail('the generator ended early');
        resolve();
      });
    });
    return child;
  }

  #onEvent(said: GeneratorEvent): void {
    const current = this.#current;
    if (current === null) return;
    const { candidate } = current;
    if (said.phase === 'failed') this.#fail(said.why);
    else if (said.phase === 'begin') {
      candidate.resetPeak();
      current.cpuAtBegin = candidate.cpuSeconds();
      current.machineAtBegin = machineCpu();
    } else if (said.phase === 'end') {
      const machine = machineCpu();
      current.last = {
        ...said.result,
        cpuSeconds: candidate.cpuSeconds() - current.cpuAtBegin,
        rssPeakMib: candidate.rssPeakMib(),
        machineCpuSeconds: machine.busySeconds - current.machineAtBegin.busySeconds,
        stolenSeconds: machine.stolenSeconds - current.machineAtBegin.stolenSeconds,
      };
      if (current.holds) this.#complete(current);
    } else this.#complete(current);
  }

  #complete(current: Current): void {
    this.#current = null;
    clearTimeout(current.deadline);
    if (current.last === null) current.reject(new Error('the generator was done without a result'));
    else current.resolve(current.last);
  }

  #fail(why: string): void {
    const current = this.#current;
    if (current === null) return;
    this.#current = null;
    clearTimeout(current.deadline);
    this.#child?.kill('SIGKILL');
    // Node prints the source location first, so pull out the error message.
    const thrown = /^\w*Error: .*/m.exec(this.#errors)?.[0];
    const said = [thrown, this.#errors, current.candidate.errors].filter((text) => text !== undefined && text !== '');
    current.reject(new Error([`${current.candidate.name}: ${why}`, ...said].join('\n')));
  }
}

/** Runs one job in a fresh generator. */
export async function run(candidate: Candidate, plan: Plan): Promise<Measured> {
  const generator = new Generator();
  try {
    return await generator.run(candidate, plan);
  } finally {
    await generator.end();
  }
}
