/** The running servers, which are reused across series, and their shared load generator. */
import { Candidate, type CandidateName, type CandidateOptions } from './candidate.ts';
import { Generator } from './load.ts';

/** Identifies a server. `shards` applies only to brokers. */
export interface ServerSpec {
  readonly name: CandidateName;
  readonly shards: number;
}

export class ServerPool {
  readonly #options: CandidateOptions;
  readonly #candidates = new Map<string, Candidate>();
  #generator = new Generator();

  constructor(options: CandidateOptions) {
    this.#options = options;
  }

  get generator(): Generator {
    return this.#generator;
  }

  /** Returns the server, starting it on first use. */
  async candidate({ name, shards }: ServerSpec): Promise<Candidate> {
    const key = name === 'ceiling' ? name : `${name}, ${shards}`;
    const known = this.#candidates.get(key);
    if (known !== undefined) return known;
    const candidate = new Candidate(name, { ...this.#options, shards });
    this.#candidates.set(key, candidate);
    await candidate.start();
    return candidate;
  }

  /** Stops all servers and removes their data. */
  async clear(): Promise<void> {
    const candidates = [...this.#candidates.values()];
    this.#candidates.clear();
    await this.#generator.end();
    this.#generator = new Generator();
    for (const candidate of candidates) await candidate.dispose();
  }
}
