/** Chooses the handler for a message or an alarm. A typed call is a message like any other, so it costs no more writes. */

import { quoteShort } from '../../base/text.ts';
import { callValueOf, parseCallValue } from '../../client/actors/calls.ts';
import { UnrecoverableError } from '../../client/jobs/unrecoverable.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { CALL, REQUEST_ID } from '../../model/components/actor-requests.ts';
import { PROPERTY } from '../../records/properties.ts';
import { isThenable } from '../worker/definition.ts';
import { ANSWERED_JOB, awaitedJobOf, timedOut } from './jobs.ts';
import type { KeyedTools } from './tools.ts';
import type { Turn } from './turn.ts';

/** Returns a promise if the handler does. @param alarm the alarm's name, if the message stands for one. */
export function dispatch(tools: KeyedTools, turn: Turn, message: ReceivedMessage, alarm: string | undefined): unknown {
  if (alarm !== undefined) return ring(tools, turn, alarm);
  // The right to write to a topic of `from` does not include the right to call handlers.
  if (message.headers.length > 0 && message.topic === tools.topics.inbox) {
    const [name, jobId] = [message.header(CALL), message.header(ANSWERED_JOB)];
    if (name !== undefined) return call(tools, turn, name ?? '', message);
    if (jobId) return answer(tools, turn, jobId, message);
  }
  if (tools.behavior.receive !== undefined) return tools.behavior.receive(message, turn);
  throw new UnrecoverableError(`the message has no header ${CALL}; ${knownHandlers(tools)}`);
}

function ring(tools: KeyedTools, turn: Turn, alarm: string): unknown {
  const job = awaitedJobOf(alarm);
  if (job !== undefined) return handlerOf(tools, job.handler)(turn, timedOut(job.id));
  if (tools.behavior.alarm === undefined) throw new TypeError('an alarm is due, but there is no alarm handler');
  return tools.behavior.alarm(turn, alarm);
}

function answer(tools: KeyedTools, turn: Turn, jobId: string, message: ReceivedMessage): unknown {
  const name = turn.takeAwaitedJob(jobId);
  if (name === undefined) return tools.api.count('job_answers_dropped');
  return handlerOf(tools, name)(turn, inputOf(name, message));
}

function handlerOf(tools: KeyedTools, name: string): (turn: Turn, input: unknown) => unknown {
  const { on = {} } = tools.behavior;
  if (Object.hasOwn(on, name)) return (turn, input) => on[name]?.(turn, input as never);
  throw new UnrecoverableError(`the handler ${quoteShort(name)} is unknown; ${knownHandlers(tools)}`);
}

function knownHandlers({ name, behavior: { on } }: KeyedTools): string {
  return on ? `the handlers of ${name} are ${Object.keys(on).join(', ')}` : `${name} has only a receive handler`;
}

function call(tools: KeyedTools, turn: Turn, name: string, message: ReceivedMessage): unknown {
  if (turn.awaitsJobFor(name))
    throw new UnrecoverableError(`${name} awaits the answer of a job, so it takes no calls until that has arrived`);
  const result = handlerOf(tools, name)(turn, inputOf(name, message));
  const isAwaited = (message.header(PROPERTY.replyTo) ?? message.header(REQUEST_ID)) !== undefined;
  const finish = (value: unknown): void => {
    if (turn.replied !== undefined) throw new TypeError(`${name} must return its result instead of calling self.reply`);
    if (isAwaited) turn.reply(callValueOf(value, `the result of ${name}`));
  };
  return isThenable(result) ? Promise.resolve(result).then(finish) : finish(result);
}

function inputOf(name: string, { value }: ReceivedMessage): unknown {
  try {
    return parseCallValue(value);
  } catch (cause) {
    throw new UnrecoverableError(`the input of ${name} is not JSON: ${(cause as Error).message}`, { cause });
  }
}
