/** The send loop of `pub` with a delay or deduplication: prints each message's handle, and stops at the first failure. */
import type { Client, Deduplication, DueTime, Scheduled } from '../../client/index.ts';
import { abortable } from '../../client/wait.ts';
import { type CommandContext, print } from '../command.ts';
import { CommandError, usage } from '../exit.ts';
import type { InputMessage } from '../input.ts';
import { LINE_BYTES_MAX, type Line } from '../lines.ts';
import type { Input, PublisherOptions } from '../publisher.ts';
import { isoTime } from '../record.ts';

const IN_FLIGHT_MAX = 1_000;

function describe({ duplicate, handle, deliverAt, topic, partition }: Scheduled, due: DueTime): string {
  if (duplicate) return 'Dropped as a duplicate.';
  return duplicate === false && 'delayMs' in due && due.delayMs === 0
    ? `Sent to ${topic}/${partition}.`
    : `Scheduled ${handle} for ${isoTime(deliverAt)}.`;
}

export async function publishDelayed(
  context: CommandContext,
  client: Client,
  input: Input,
  {
    topic,
    parse,
    repeat,
    unit,
    due,
    deduplication,
    json,
  }: Omit<PublisherOptions, 'skipInvalid' | 'raw'> & {
    due: DueTime;
    deduplication: Deduplication | undefined;
    json: boolean;
  },
): Promise<void> {
  const { partitions } = await client.producer().topic(topic, { signal: context.signal });
  const pending: Promise<Scheduled>[] = [];
  const flush = async (): Promise<void> => {
    const results = await abortable(Promise.allSettled(pending.splice(0)), context.signal);
    for (const { value } of results.filter((result) => result.status === 'fulfilled'))
      print(context, json, value, () => describe(value, due));
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  };
  let number = 0;
  const parseNext = (line: Line): InputMessage | null => {
    number++;
    try {
      if (line === null) throw usage(`the line is longer than ${LINE_BYTES_MAX} bytes`);
      return parse(line, partitions.length);
    } catch (error) {
      throw error instanceof CommandError ? usage(`stopped at ${unit} ${number}: ${error.message}`) : error;
    }
  };
  const send = async (lines: readonly Line[]): Promise<void> => {
    for (const line of lines) {
      const message = parseNext(line);
      for (let copy = 0; message !== null && copy < repeat; copy++)
        if (pending.push(client.schedule({ ...message, deduplication }, due)) >= IN_FLIGHT_MAX) await flush();
    }
  };
  for await (const lines of input) await send(lines).finally(flush);
}
