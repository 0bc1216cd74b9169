/** Offline recovery of a lost metadata quorum: makes a stopped node the only voter. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import { openFolder, replaceFileDurably } from '../../../runtime/disk/data-directory.ts';
import { NodeClock } from '../../../runtime/platform/clock.ts';
import { NodeRandom } from '../../../runtime/platform/random.ts';
import { encodeValue } from '../../../runtime/transport/envelope.ts';
import type { QuorumRecovery } from '../../cli/dependencies.ts';
import { Draft } from '../../core/catalog/cluster/draft.ts';
import { nodeOfServer, serverIdOf } from '../../core/catalog/cluster/voters.ts';
import type { CatalogRecord } from '../../core/catalog/record.ts';
import { decodeMark, MARKS_PATH } from '../../core/log/format/marks.ts';
import { PARTITIONS_FOLDER, parsePartitionName } from '../../core/log/format/paths.ts';
import {
  decodeIdentity,
  encodeIdentity,
  frameRecord,
  METADATA_ID_PATH,
  METADATA_LOG_PATH,
  type StoredWrite,
} from '../../core/raft/file-format.ts';
import { RaftLog } from '../../core/raft/log.ts';
import { CATALOG_PARTITION } from '../../model/ids.ts';
import { readWrites, replayCatalog } from './folder-metadata.ts';

/** Keeps the new entry's term apart from any term that the lost voters reached without this node. */
const TERM_GAP = 1_000;
/** The same for the ids of topics and partitions, and for leader epochs. */
const ID_GAP = 10_000;

/** Changes nothing unless `apply` is set. */
export async function recoverQuorum(path: string, apply: boolean): Promise<QuorumRecovery> {
  const file = join(path, METADATA_LOG_PATH);
  if (!existsSync(file))
    throw new Error(`${path} is not the data folder of a cluster node: it has no ${METADATA_LOG_PATH}`);
  const { nodeId } = JSON.parse(readFileSync(join(path, 'node.json'), 'utf8'));
  const folder = await openFolder(path, { nodeId }, { clock: new NodeClock(), random: new NodeRandom() });
  try {
    const writes = readWrites(path);
    const log = new RaftLog(writes);
    const { lastIndex, lastTerm } = log;
    if (lastIndex === 0) throw new Error(`${file} is corrupt or empty; recover from another node`);
    const read = (name: string): Uint8Array =>
      existsSync(join(path, name)) ? readFileSync(join(path, name)) : new Uint8Array(0);
    const directory = decodeIdentity(read(METADATA_ID_PATH), crc32c) ?? folder.identity.clusterId;
    const excluded = log.voters.map(nodeOfServer).filter((node) => node !== nodeId);
    const term = (writes.at(-1)?.term ?? 0) + TERM_GAP;
    log.write(lastIndex + 1, [
      { term, voters: [serverIdOf({ id: nodeId, directory })] },
      { term, data: encodeValue(skipIds(log, path)) },
    ]);
    // The operator accepts a loss that the mark would reveal.
    const { durable: marked } = decodeMark(CATALOG_PARTITION, read(MARKS_PATH), crc32c);
    const sequence = Math.max(writes.at(-1)?.sequence ?? 0, marked) + 1;
    const write: StoredWrite = { term, vote: null, commit: log.lastIndex, sequence, ...log.takeUnwritten() };
    if (apply) {
      if (existsSync(join(path, METADATA_ID_PATH)))
        replaceFileDurably(path, METADATA_ID_PATH, encodeIdentity(directory, crc32c));
      replaceFileDurably(path, METADATA_LOG_PATH, frameRecord(encodeValue(write), 0, crc32c));
    }
    return { node: nodeId, lastTerm, lastIndex, excluded, applied: apply };
  } finally {
    await folder.release();
  }
}

/** The lost metadata may have given out ids and epochs that still mark data on some disk, so none of them is used again. */
function skipIds(log: RaftLog, path: string): CatalogRecord[] {
  const catalog = replayCatalog(log, log.lastIndex);
  const folders = existsSync(join(path, PARTITIONS_FOLDER)) ? readdirSync(join(path, PARTITIONS_FOLDER)) : [];
  const next = folders.reduce(
    (last, name) => Math.max(last, (parsePartitionName(name) ?? 0) + 1),
    catalog.nextPartition,
  );
  const draft = new Draft(catalog.shared.cluster);
  draft.info = { ...draft.info, nextEpoch: draft.info.nextEpoch + ID_GAP };
  return [{ type: 'ids', topic: catalog.nextTopic + ID_GAP, partition: next + ID_GAP }, ...draft.finish()];
}
