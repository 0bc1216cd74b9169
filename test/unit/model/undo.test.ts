/** The default of `undo.keepMs`. */
import test from 'ava';
import { FEATURES } from '../../../src/model/features.ts';
import type { Documents } from '../../../src/model/metadata/documents.ts';
import { undoKeepMs } from '../../../src/model/undo.ts';

const DAY = 86_400_000;
const keepMs = (featureLevel: number, isMarkedAsNew: boolean): number => {
  const documents = { get: () => (isMarkedAsNew ? {} : undefined) } as unknown as Documents;
  return undoKeepMs({ cluster: { featureLevel }, documents }, 'auto');
};

test('undo is on in an upgraded cluster, once no node would give up its entries', (t) => {
  t.is(keepMs(FEATURES.safeDefaults.level, false), DAY);
  t.is(keepMs(FEATURES.undo.level, true), DAY);
  t.is(keepMs(FEATURES.undo.level, false), 0);
});
