/** Queries many partitions, for lag reports and offset resets, with bounded concurrency and one overall timeout. */
import type { Address, Context } from '../../runtime/actor.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { type PartitionAnswer, type PartitionRequest, partitionAddress } from '../partition/contract.ts';

export interface Question {
  readonly partition: PartitionId;
  ask(request: number): PartitionRequest;
}
/** In query order; null where the partition did not respond in time. */
export type QueryResponses = readonly (PartitionAnswer | null)[];

/** Concurrency per batch of queries, so that a large group cannot fill the shared cross-thread rings. */
const IN_FLIGHT_MAX = 64;
/** Kept short because interactive commands wait for the result. */
const SURVEY_MS_MAX = 2_000;

interface Survey {
  readonly questions: readonly Question[];
  readonly answers: (PartitionAnswer | null)[];
  readonly until: number;
  readonly done: (answers: QueryResponses) => void;
  next: number;
  inFlight: number;
}

export class PartitionQueries {
  readonly #context: Context<never>;
  readonly #nextRequest: () => number;
  readonly #surveys = new Set<Survey>();
  readonly #asked = new Map<number, { readonly survey: Survey; readonly index: number }>();

  constructor(context: Context<never>, nextRequest: () => number) {
    this.#context = context;
    this.#nextRequest = nextRequest;
  }

  /** True while queries are pending and need `tick` calls. */
  get busy(): boolean {
    return this.#surveys.size > 0;
  }

  /** Calls `done` exactly once, possibly synchronously. */
  ask(questions: readonly Question[], done: (answers: QueryResponses) => void): void {
    const until = this.#context.monotonic() + SURVEY_MS_MAX;
    const answers = questions.map(() => null);
    const survey: Survey = { questions, answers, until, done, next: 0, inFlight: 0 };
    this.#surveys.add(survey);
    this.#goOn(survey);
  }

  /** Returns true if the response matches a pending query. */
  receive(answer: PartitionAnswer, from: Address): boolean {
    const asked = this.#asked.get(answer.request);
    if (asked === undefined) return false;
    const { survey, index } = asked;
    if (from.name !== `partition/${survey.questions[index]?.partition}`) return false;
    this.#asked.delete(answer.request);
    survey.inFlight--;
    survey.answers[index] = answer;
    this.#goOn(survey);
    return true;
  }

  /** Enforces timeouts and retries sends that hit a full mailbox. */
  tick(): void {
    const now = this.#context.monotonic();
    for (const survey of [...this.#surveys]) {
      if (now >= survey.until) this.#finish(survey);
      else this.#goOn(survey);
    }
  }

  /** Finishes all queries with the responses received so far, before the coordinator reloads. */
  reset(): void {
    for (const survey of [...this.#surveys]) this.#finish(survey);
  }

  #goOn(survey: Survey): void {
    while (survey.next < survey.questions.length && survey.inFlight < IN_FLIGHT_MAX) {
      const question = survey.questions[survey.next];
      if (question === undefined) break;
      const request = this.#nextRequest();
      const address = partitionAddress(this.#context.node, question.partition);
      if (this.#context.send(address, question.ask(request)) === 'full') return;
      this.#asked.set(request, { survey, index: survey.next });
      survey.next++;
      survey.inFlight++;
    }
    if (survey.inFlight === 0 && survey.next === survey.questions.length) this.#finish(survey);
  }

  #finish(survey: Survey): void {
    if (!this.#surveys.delete(survey)) return;
    if (survey.inFlight > 0) {
      for (const [request, asked] of this.#asked) if (asked.survey === survey) this.#asked.delete(request);
    }
    survey.done(survey.answers);
  }
}
