/** Records a backup of the three nodes of the `all-features` recording. Run it once for each new backup format. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { callboard } from '../../node.ts';
import { root } from '../../source.ts';
import { PASSWORD, startNodes } from '../all-features/nodes.ts';
import { archiveFolder, restoreFolder } from '../fixtures.ts';

const folder = restoreFolder('all-features-cluster');
const target = mkdtempSync(join(tmpdir(), 'callboard-backup-'));
const { cluster } = await startNodes(root, 'cluster', folder);
try {
  const { code, stdout, stderr } = await callboard(['backup', 'create', '--to', target], {
    server: cluster.node(1).server,
    env: { CALLBOARD_USER: 'admin', CALLBOARD_PASSWORD: PASSWORD },
  });
  process.stdout.write(stdout + stderr);
  if (code === 0) archiveFolder(target, 'backup');
  process.exitCode = code ?? 1;
} finally {
  await cluster.stop();
  for (const path of [folder, target]) rmSync(path, { recursive: true });
}
