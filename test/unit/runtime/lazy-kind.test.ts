/** Importing an actor kind on first use. */
import test from 'ava';
import { lazyKind } from '../../../runtime/lazy-kind.ts';

test('a failed import crashes one start, and the next start imports again', async (t) => {
  const actor = { receive() {} };
  let imports = 0;
  const kind = lazyKind(async () => {
    if (++imports === 1) throw new Error('EMFILE');
    return () => actor;
  });
  const make = () => kind.make(undefined as never, '', undefined);
  t.is(imports, 0);
  await kind.load?.();
  t.throws(make, { message: 'EMFILE' });
  await kind.load?.();
  t.is(make(), actor);
  t.is(kind.load?.(), undefined);
  t.is(imports, 2);
});
