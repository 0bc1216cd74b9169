/** Makes a real node write packs with few partitions and little data. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Client } from '../../src/client/index.ts';

/** With this little memory, a journal file has 4 MiB. */
export const PACKING_FLAGS = ['--shards=1', '--memory=256MiB', '--disk-pack-partitions-min=4'];
export const WIDE_PARTITIONS = 100;
/** This many rounds fill the two journal files that make a pack, and part of a third. */
export const PACK_ROUNDS = 10;

export const wideValue = (partition: number, offset: number): string => `${partition}/${offset} `.padEnd(9_500, 'x');

/** Appends the records with these offsets to each partition of the topic `wide`. */
export async function fillWide(client: Client, from: number, to: number): Promise<void> {
  const producer = client.producer();
  for (let offset = from; offset < to; offset++)
    await Promise.all(
      Array.from({ length: WIDE_PARTITIONS }, (_, partition) =>
        producer.send({ topic: 'wide', partition, value: wideValue(partition, offset) }),
      ),
    );
  await producer.close();
}

export const packsOf = (data: string): string[] =>
  readdirSync(join(data, 'journal'))
    .filter((name) => name.endsWith('.pack'))
    .map((name) => `journal/${name}`);
