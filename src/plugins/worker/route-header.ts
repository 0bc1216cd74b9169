/** The header that stores an interceptor's routing decision with the record: `<plugin>:<topic>:<partition>`. */

import { ROUTE_HEADER } from '../../model/components/plugins.ts';
import type { RecordHeader } from '../../records/record.ts';

export { ROUTE_HEADER };

export interface Route {
  readonly plugin: string;
  readonly topic: string;
  readonly partition: number;
}

export const routeHeader = ({ plugin, topic, partition }: Route): RecordHeader => ({
  key: ROUTE_HEADER,
  value: Buffer.from(`${plugin}:${topic}:${partition}`),
});

export function parseRoute({ key, value }: RecordHeader): Route | null {
  if (key !== ROUTE_HEADER || value === null) return null;
  const [, plugin, topic, partition] = /^([\w-]+):([\w.-]{1,249}):(\d{1,5})$/.exec(Buffer.from(value).toString()) ?? [];
  return plugin && topic ? { plugin, topic, partition: Number(partition) } : null;
}
