/** The context shared by the journal and partition checks of `log verify`. */

import type { Crc32c } from '../../base/crc.ts';
import type { Finding } from '../../core/log/inspect/inspect.ts';
import type { FolderReader, FoundFile } from './files.ts';

export interface Verification {
  readonly reader: FolderReader;
  readonly files: readonly FoundFile[];
  readonly crc32c: Crc32c;
  report(finding: Finding): void;
  count(what: 'partitions' | 'segments' | 'batches' | 'groups' | 'bytesUncovered', by: number): void;
}
