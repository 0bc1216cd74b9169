/** Generates docs/reference/waits.md from the bounds that the simulation asserts. */
import { BOUNDS, COLUMNS, START_BOUNDS } from '../../../test/simulation/disks/bounds.ts';
import { fillTemplate, table } from './markdown.ts';

export const waitsPage = (): string =>
  fillTemplate('waits.md', (name) =>
    name in START_BOUNDS
      ? String(START_BOUNDS[name as keyof typeof START_BOUNDS])
      : table(
          ['Operation', ...COLUMNS.map(({ title }) => title)],
          Object.entries(BOUNDS).map(([name, bounds]) => [name, ...bounds.map(String)]),
        ),
  );
