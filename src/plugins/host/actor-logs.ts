/** Copies the node's log lines about keyed actors to their log topic, which exists if they belong to an app. */
import { setTimeout } from 'node:timers/promises';
import { batcherAddress } from '../../../actors/batcher/contract.ts';
import type { Logger } from '../../../runtime/ports.ts';
import { logTopicOf } from '../../model/components/actor-owners.ts';
import type { Broker } from '../broker.ts';

const FLUSH_MS = 1_000;
/** For each plugin and flush. Further lines, and those that the topic refuses, are only in the node's log. */
const LINES_MAX = 100;
const LINE_CHARS_MAX = 2_000;

export function withActorLogs(logger: Logger, broker: Broker): Logger {
  const pending = new Map<string, Buffer[]>();

  async function flush(plugin: string, lines: Buffer[]): Promise<void> {
    pending.set(plugin, lines);
    await setTimeout(FLUSH_MS, undefined, { ref: false });
    pending.delete(plugin);
    const topic = await broker.findTopic(logTopicOf(plugin));
    if (topic === null) return;
    const messages = lines.map((value) => ({ topic: topic.id, key: null, value, headers: [] }));
    await broker.ask(batcherAddress(broker.node, 0), { type: 'publish', messages, fromPlugin: true });
  }

  const logAt =
    (level: keyof Logger): Logger['info'] =>
    (fields, text) => {
      logger[level](fields, text);
      const { plugin, reason } = fields;
      if (typeof plugin !== 'string' || level === 'debug') return;
      const lines = pending.get(plugin) ?? [];
      if (lines.length === 0) void Promise.allSettled([flush(plugin, lines)]);
      const message = (reason === undefined ? text : `${text}: ${reason}`).slice(0, LINE_CHARS_MAX);
      if (lines.length < LINES_MAX) lines.push(Buffer.from(JSON.stringify({ level, node: broker.node, message })));
    };
  return { debug: logAt('debug'), info: logAt('info'), warn: logAt('warn'), error: logAt('error') };
}
