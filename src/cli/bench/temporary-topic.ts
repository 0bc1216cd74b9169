/** Creates a benchmark's topic and deletes it again. The name is always random, so it cannot be that of a user's topic. */
import { randomUUID } from 'node:crypto';
import type { Client } from '../../client/client.ts';
import { CallboardError, toError } from '../../client/errors.ts';
import { MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { CommandContext } from '../command.ts';
import { EXIT } from '../exit.ts';
import type { TopicChange } from '../topic-options.ts';

/** Bounds the disk use of a long run, and empties a topic that a killed run leaves behind. */
const RETENTION = {
  cleanup: 'delete',
  retentionBytes: 256 * MIB,
  segmentBytes: 64 * MIB,
  retentionMs: 3_600_000,
} as const;

/** An in-memory topic refuses writes once it has filled the node's memory. */
const MEMORY_RETENTION = { retentionBytes: 4 * MIB, segmentBytes: MIB };

export async function withTemporaryTopic(
  context: CommandContext,
  client: Client,
  options: TopicChange & { readonly timeoutMs: number | undefined },
  work: (topic: Topic) => Promise<void>,
): Promise<void> {
  const name = `callboard-bench-${randomUUID()}`;
  const remove = async (): Promise<void> => {
    try {
      const limits = { timeoutMs: options.timeoutMs };
      const { topic } = await client.admin().describeTopic(name, limits);
      if (topic.settings.protected)
        await client.admin().alterTopic(name, { ...limits, settings: { protected: false } });
      await client.admin().deleteTopic(name, { ...limits, final: true });
      // Kept for undo, the messages would fill the disk.
      const { undo } = client.admin();
      for (const { id, subject } of await undo.list(limits).catch(() => []))
        if (subject === name) await undo.forget(id, limits);
    } catch (error) {
      if (error instanceof CallboardError && error.code === 'UNKNOWN_TOPIC') return;
      context.console.errors.write(
        `The temporary topic was not deleted: ${toError(error).message}\nRun "callboard topic delete ${name}".\n`,
      );
      context.setExitCode(EXIT.failed);
    }
  };
  const settings = { ...RETENTION, ...(options.settings.engine === 'memory' && MEMORY_RETENTION), ...options.settings };
  // Ctrl-C does not cancel this request, because the topic could then appear after its deletion.
  const topic = await client
    .admin()
    .createTopic(name, { ...options, settings })
    .catch(async (error: CallboardError) => {
      // After a timeout or a disconnect, the topic may exist.
      if (error.retryable) await remove();
      throw error;
    });
  await work(topic).finally(remove);
}
