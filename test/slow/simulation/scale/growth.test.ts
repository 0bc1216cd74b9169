/** The growth of a cluster at a small size. `npm run simulate:scale` runs it with 30 nodes. */
import test from 'ava';
import { Growth } from '../../../simulation/scale/growth.ts';

test('a cluster rebalances onto a new node, spreads its voters over the racks and replaces a dead one', (t) => {
  for (const [name, step] of Object.entries(new Growth(6, 600).steps)) t.notThrows(step, name);
});
