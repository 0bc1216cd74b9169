/** Offline recovery of a lost metadata quorum: makes a stopped node the only voter. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import { openFolder, replaceFileDurably } from '../../runtime/disk/data-directory.ts';
import { NodeClock } from '../../runtime/platform/clock.ts';
import { NodeRandom } from '../../runtime/platform/random.ts';
import { decodeValue, encodeValue } from '../../runtime/transport/envelope.ts';
import { nodeOfServer, serverIdOf } from '../catalog/cluster/reconciler.ts';
import type { QuorumRecovery } from '../cli/dependencies.ts';
import { frameRecord, METADATA_LOG_PATH, readRecords } from '../raft/file-format.ts';
import { RaftLog } from '../raft/log.ts';
import type { RaftWrite } from '../raft/messages.ts';

/** Keeps the new entry's term apart from any term that the lost voters reached without this node. */
const TERM_GAP = 1_000;

/** Changes nothing unless `apply` is set. */
export async function recoverQuorum(path: string, apply: boolean): Promise<QuorumRecovery> {
  const file = join(path, METADATA_LOG_PATH);
  if (!existsSync(file))
    throw new Error(`${path} is not the data folder of a cluster node: it has no ${METADATA_LOG_PATH}`);
  const { nodeId } = JSON.parse(readFileSync(join(path, 'node.json'), 'utf8'));
  const folder = await openFolder(path, { nodeId }, { clock: new NodeClock(), random: new NodeRandom() });
  try {
    const writes = readRecords(readFileSync(file), crc32c)?.map((record) => decodeValue(record) as RaftWrite) ?? [];
    const log = new RaftLog(writes);
    const { lastIndex, lastTerm } = log;
    if (lastIndex === 0) throw new Error(`${file} is corrupt or empty; recover from another node`);
    const excluded = log.voters.map(nodeOfServer).filter((node) => node !== nodeId);
    const term = (writes.at(-1)?.term ?? 0) + TERM_GAP;
    log.write(lastIndex + 1, [{ term, voters: [serverIdOf({ id: nodeId, directory: folder.identity.clusterId })] }]);
    const write: RaftWrite = { term, vote: null, commit: log.lastIndex, ...log.takeUnwritten() };
    if (apply) replaceFileDurably(folder.path, METADATA_LOG_PATH, frameRecord(encodeValue(write), 0, crc32c));
    return { node: nodeId, lastTerm, lastIndex, excluded, applied: apply };
  } finally {
    await folder.release();
  }
}
