/** Checks that a queue coordinator skips no record that one of its subscriptions, bindings or stores would have taken. */
import { RETAINED_COORDINATOR } from '../../../actors/mqtt/coordinator/environment.ts';
import type { NodeInit } from '../../../actors/node.ts';
import type { Audited } from '../../../actors/queue-coordinator/engine.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { isRetained } from '../../../src/protocols/mqtt/records.ts';

function receiverOf({ state, extensions, log }: Audited, message: StoredMessage): string | undefined {
  for (const follower of state.followers.get(message.topic) ?? []) {
    if (typeof follower === 'number') return `queue ${follower}`;
    if (follower === 'mqtt' && log === RETAINED_COORDINATOR && isRetained(message.headers)) return 'the retained store';
    for (const { recipient, since } of extensions.get(follower)?.addressees?.(message) ?? [])
      if (since !== null) return JSON.stringify(recipient);
  }
  return undefined;
}

/** Returns a function that adds the check to the `init` of a shard. */
export function auditOfSkips(violate: (text: string) => void, skipped: () => void): (init: NodeInit) => NodeInit {
  /** What any shard has read from a partition. A record that is left out of a selection was read first. */
  const records = new Map<string, StoredMessage>();
  const auditSkipped = (engine: Audited, log: PartitionId, first: number, next: number): void => {
    // A log that can lose records may have had others at these offsets.
    if (engine.selections.epochOf(log) !== 0) return;
    for (let offset = first; offset < next; offset++) {
      const message = records.get(`${log}:${offset}`);
      const receiver = message && receiverOf(engine, message);
      if (message !== undefined) skipped();
      if (receiver !== undefined)
        violate(`coordinator ${engine.log} skipped ${log}:${offset}, a record for ${receiver}`);
    }
  };
  return (init) => {
    const { recordCache } = init;
    const add = recordCache.add.bind(recordCache);
    recordCache.add = (decoded, isTail, topicSequence, key) => {
      if (key === undefined)
        for (const message of decoded.messages) records.set(`${decoded.log}:${message.logOffset}`, message);
      add(decoded, isTail, topicSequence, key);
    };
    return { ...init, auditSkipped };
  };
}
