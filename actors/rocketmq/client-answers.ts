/** The questions that a connection has put to its client on behalf of an administrator, such as to consume one message. */
import type { Address } from '../../runtime/actor.ts';
import { RocketmqError } from '../../src/protocols/rocketmq/errors.ts';
import { type Task, wait } from '../messaging/task.ts';
import type { AskClient, ClientAnswer, ClientAnswered } from './contract.ts';
import type { Session } from './session.ts';

/** As in RocketMQ. */
export const ANSWER_MS_MAX = 10_000;
const QUESTIONS_MAX = 64;

export class ClientAnswers<Answer> {
  readonly #session: Session;
  readonly #waiting = new Map<number, (answer: Answer | null) => void>();

  constructor(session: Session) {
    this.#session = session;
  }

  /** Runs the task that answers another connection's question, and replies. */
  serve({ request }: AskClient, from: Address, task: Task<ClientAnswer>): void {
    this.#session.start(0, task, (outcome) => {
      const answer =
        outcome instanceof RocketmqError ? { code: outcome.remotingCode, remark: outcome.message } : outcome;
      this.#session.connection.context.reply<ClientAnswered>(from, { type: 'clientAnswered', request, answer });
    });
  }

  /** @param send writes the question, with a number that the client repeats in its answer. */
  *ask(send: (number: number) => void): Task<Answer> {
    if (this.#waiting.size >= QUESTIONS_MAX)
      throw new RocketmqError('busy', `the client has ${QUESTIONS_MAX} unanswered requests`);
    const { context } = this.#session.connection;
    const answer = yield* wait<Answer | null>((then) => {
      const number: number = context.alarm(context.monotonic() + ANSWER_MS_MAX, () => this.answered(number, null));
      this.#waiting.set(number, then);
      send(number);
    });
    if (answer === null) throw new RocketmqError('unanswered', `the client did not answer within ${ANSWER_MS_MAX} ms`);
    return answer;
  }

  /** Ignores an answer that is late or was never asked for. */
  answered(number: number, answer: Answer | null): void {
    const then = this.#waiting.get(number);
    if (then === undefined) return;
    this.#waiting.delete(number);
    this.#session.connection.context.forget(number);
    then(answer);
  }
}
