/** The memory and file descriptors of this process. */
import { readFileSync, statSync } from 'node:fs';

/** Linux reports the open files from 6.2 on. Listing them instead would stall a thread of a node with many connections. */
export function processUsage(): { residentBytes: number; files?: number; filesMax?: number } {
  const residentBytes = process.memoryUsage.rss();
  try {
    const files = statSync('/proc/self/fd').size;
    const filesMax = Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]);
    return { residentBytes, ...(files > 0 && filesMax > 0 && { files, filesMax }) };
  } catch {
    return { residentBytes };
  }
}
