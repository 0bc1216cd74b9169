/** Finds two bridges that may reach one broker without knowing it, and so would not recognize each other's messages. */
import { type BridgeOptions, firstUrlOf, levelsOf } from './options.ts';

/** The start that all names of a filter share. */
const stemsOf = (prefix: string, topics: readonly string[]): string[] =>
  topics.map((filter) => levelsOf(prefix) + filter.replace(/\/?[+#].*/s, ''));

/** Another port may be another broker, so this is a warning. With MQTT 5 both ways, a message names its own cluster. */
export function loopWarning(outgoing: BridgeOptions, incoming: BridgeOptions): string | undefined {
  const [one, other] = [firstUrlOf(outgoing), firstUrlOf(incoming)];
  if (one.hostname !== other.hostname || (outgoing.version === '5' && incoming.version === '5')) return undefined;
  if (one.port === other.port && one.protocol === other.protocol && outgoing.version === incoming.version)
    return undefined;
  const overlaps = (side: 'localPrefix' | 'remotePrefix'): boolean =>
    stemsOf(outgoing[side], outgoing.topics).some((sent) =>
      stemsOf(incoming[side], incoming.topics).some((taken) => sent.startsWith(taken) || taken.startsWith(sent)),
    );
  if (!overlaps('localPrefix') || !overlaps('remotePrefix')) return undefined;
  return 'if they reach the same broker, messages will circle between them; give both the same url and version';
}
