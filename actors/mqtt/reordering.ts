/** When a connection's messages and its changes of subscriptions may pass each other, so that each kind shares a write. */
import type { NewMessage } from '../../src/model/message.ts';
import { filterMatches, OPTION, parseFilter } from '../../src/model/mqtt/topics.ts';
import { HEADER } from '../../src/protocols/mqtt/records.ts';
import { textHeader } from '../../src/records/properties.ts';
import type { SubscribeCommand, SubscriptionChange } from './contract.ts';

interface Publish {
  readonly name?: string;
  message: NewMessage | null;
}

/** A packet that would take more comparisons passes nothing. */
const COMPARISONS_MAX = 200;

export function affects(change: SubscriptionChange, publishes: readonly Publish[]): boolean {
  if (publishes.length * change.filters.length > COMPARISONS_MAX) return true;
  return change.filters.some((one) => {
    const filter = parseFilter(typeof one === 'string' ? one : one.filter)?.filter ?? '';
    return publishes.some(({ name }) => name !== undefined && filterMatches(filter, name));
  });
}

/** A message may pass plain subscriptions that it does not match, if {@link provisionalOf} each goes before it. */
export function mayPass(publish: Publish, changes: SubscriptionChange[]): changes is SubscribeCommand[] {
  if (changes.reduce((count, { filters }) => count + filters.length, 0) > COMPARISONS_MAX) return false;
  return changes.every(
    (change) =>
      change.op === 'subscribe' &&
      change.filters.every(({ filter }) => parseFilter(filter)?.kind === 'plain') &&
      !affects(change, [publish]),
  );
}

/**
 * A subscription that receives what other clients send in response to the messages that pass it. It gets no retained
 * values, and none of the client's own earlier messages, which this marks with their origin.
 */
export function provisionalOf(
  command: SubscribeCommand,
  earlier: readonly Publish[],
  client: string,
): SubscribeCommand {
  for (const publish of earlier) {
    const { message } = publish;
    if (message === null || message.headers.some(({ key }) => key === HEADER.clientId)) continue;
    if (affects(command, [publish]))
      publish.message = { ...message, headers: [...message.headers, textHeader(HEADER.clientId, client)] };
  }
  const filters = command.filters.map((one) => ({ ...one, options: one.options | OPTION.noLocal | OPTION.noRetained }));
  return { ...command, packetId: 0, isProvisional: true, filters };
}
