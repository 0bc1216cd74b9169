/** The errors of a message's latest attempts, as lines of the attempt's number, a space and the text. It is stored. */

const LINE_CHARS_MAX = 200;
const CHARS_MAX = 1_000;

export const LEASE_ENDED = 'the lease ended before the worker finished';
export const WORKER_CLOSED = 'the worker was closed before its handler finished';

/** Forgets the oldest lines that do not fit. */
export function withAttempt(history: string, attempt: number, error: string): string {
  const line = `${attempt} ${error.slice(0, LINE_CHARS_MAX).toWellFormed().replaceAll('\n', ' ')}`;
  const all = history === '' ? line : `${history}\n${line}`;
  return all.length <= CHARS_MAX ? all : all.slice(all.indexOf('\n', all.length - CHARS_MAX - 1) + 1);
}

export function attemptsIn(history: string): { attempt: number; message: string }[] {
  return history.split('\n').flatMap((line) => {
    const [, attempt, message = ''] = /^(\d{1,15}) (.*)$/s.exec(line) ?? [];
    return attempt === undefined ? [] : { attempt: Number(attempt), message };
  });
}
