/** Generates docs/reference/state.md from the kinds of state. */
import { STATE_KINDS } from '../../../src/model/state-kinds.ts';
import { code, fillTemplate, table } from './markdown.ts';

export function statePage(): string {
  const rows = Object.values(STATE_KINDS).map((kind) => [
    kind.title,
    kind.backup,
    kind.mirror.replace(/--\w+/, code),
    kind.reversal,
    kind.export === null ? 'no' : code(kind.export),
    kind.prune,
  ]);
  return fillTemplate('state.md', () =>
    table(['State', 'Backup', 'Mirror', 'Reversal', '`export`', '`--prune`'], rows),
  );
}
