/** Test fixture: a client connected to a real node in this process. */
import { type Client, type ConnectOptions, connect } from '../../../src/client/index.ts';
import { type NodeOptions, startNode } from '../start.ts';

export async function embedded(options: NodeOptions = {}, login: ConnectOptions = {}) {
  const node = await startNode({ engine: 'memory', 'topics.engine': 'local', ...options });
  const server = `127.0.0.1:${node.native.port}`;
  const client = await connect({ server, ...login });
  return { node, server, client, stop: () => client.close().finally(node.stop) };
}

export const numbers = (count: number): string[] => Array.from({ length: count }, (_, index) => String(index));

export async function first<T>(source: AsyncIterable<T>): Promise<T> {
  return (await source[Symbol.asyncIterator]().next()).value;
}

/** Reads all committed values of a topic. */
export async function valuesIn(client: Client, topic: string): Promise<string[]> {
  await using reader = client.reader({ topic });
  const ends = [...(await reader.ends())];
  const values: string[] = [];
  while (ends.some(([partition, end]) => (reader.positions().get(partition) ?? 0) < end))
    for (const message of await reader.poll({ waitMs: 50 })) values.push(String(message.value));
  return values;
}

export function recordingLogger() {
  const lines: string[] = [];
  const at = (level: string) => (text: string) => void lines.push(`${level} ${text}`);
  return { lines, info: at('info'), warn: at('warn'), error: at('error') };
}
