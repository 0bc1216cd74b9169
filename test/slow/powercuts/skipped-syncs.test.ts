import { testSkippedSyncs } from '../../support/powercuts/cuts.ts';

testSkippedSyncs('packs', (kind, path) => kind === 'file' && path.endsWith('.pack.new'));
testSkippedSyncs('segments', (kind, path) => kind === 'file' && path.endsWith('.log'));
testSkippedSyncs('segment indexes', (kind, path) => kind === 'file' && path.endsWith('.entries'));
testSkippedSyncs('manifests', (kind, path) => kind === 'file' && path.endsWith('manifest.new'));
