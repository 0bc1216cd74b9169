/** Generates docs/reference/state.md from the kinds of state. */
import { STATE_KINDS } from '../../../src/model/metadata/state-kinds.ts';
import { code, fillTemplate, table } from './markdown.ts';

export function statePage(): string {
  // Kinds that every command treats alike share a row.
  const titles = new Map<string, string[]>();
  for (const kind of Object.values(STATE_KINDS)) {
    const exported = kind.export === null ? 'no' : code(kind.export);
    const cells = [kind.backup, kind.mirror.replace(/--\w+/, code), kind.reversal, exported, kind.prune].join('\t');
    titles.set(cells, [...(titles.get(cells) ?? []), kind.title]);
  }
  const rows = [...titles].map(([cells, alike]) => [alike.join('. '), ...cells.split('\t')]);
  return fillTemplate('state.md', () =>
    table(['State', 'Backup', 'Mirror', 'Reversal', '`export`', '`--prune`'], rows),
  );
}
