/** Tests O_DIRECT support with a temporary file. Some file systems reject it at open, others at the first write. */
import { close, constants, open, unlink, write } from 'node:fs';
import { join } from 'node:path';
import { threadId } from 'node:worker_threads';
import { BLOCK_BYTES } from '../../src/model/limits.ts';
import { createArena } from '../memory/arena-memory.ts';
import { fromErrno } from './disk-error.ts';

/** 0 on platforms without O_DIRECT. */
export const O_DIRECT: number = (constants as { readonly O_DIRECT?: number }).O_DIRECT ?? 0;

/** Calls back with null if direct writes work in `folder`, or else with the reason. */
export function probeDirect(folder: string, done: (refusal: string | null) => void): void {
  if (O_DIRECT === 0) {
    setImmediate(done, `${process.platform} has no O_DIRECT`);
    return;
  }
  const path = join(folder, `.direct-probe-${process.pid}-${threadId}`);
  const flags = constants.O_RDWR | constants.O_CREAT | constants.O_TRUNC | O_DIRECT;
  open(path, flags, 0o600, (openError, descriptor) => {
    if (openError) return unlink(path, () => done(openError.message));
    const block = new Uint8Array(createArena(BLOCK_BYTES).pages);
    write(descriptor, block, 0, BLOCK_BYTES, 0, (writeError, written) => {
      const wrote = written === BLOCK_BYTES ? null : `wrote ${written} of ${BLOCK_BYTES}`;
      // ENOSPC means that the write itself was valid, so a full disk does not disable direct I/O.
      const refusal = writeError && fromErrno(writeError).code === 'ENOSPC' ? null : (writeError?.message ?? wrote);
      close(descriptor, () => unlink(path, () => done(refusal)));
    });
  });
}
