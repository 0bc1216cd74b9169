/** Who may see and undo the deletion of a topic. */
import test from 'ava';
import { firstValue, secureNode } from '../../support/secure-node.ts';

const node = await secureNode({ 'topics.engine': 'local' });
test.after.always(() => node.stop());

const as = async (user: string, ...rights: string[]) => node.open(await node.addUser(user, ...rights));

test('a deleted topic is hidden from those who could not read it, also once they have its name', async (t) => {
  const [owner, cleaner] = await Promise.all([as('owner', 'all topic'), as('cleaner', 'delete topic')]);
  await owner.admin().createTopic('salaries');
  await owner.producer().send({ topic: 'salaries', value: 'secret' });
  await cleaner.admin().deleteTopic('salaries');
  const heir = await as('heir', 'all topic');
  await heir.admin().createTopic('salaries');
  const { undo } = owner.admin();
  const id = (await undo.list())[0]?.id ?? 'none';

  for (const stranger of [cleaner.admin(), heir.admin()]) {
    t.deepEqual(await stranger.undo.list(), []);
    await t.throwsAsync(stranger.undo.apply(id));
    await t.throwsAsync(stranger.undo.forget(id));
  }
  await t.throwsAsync(undo.apply(id), { message: /heir has got the name salaries since/ });
  await heir.admin().deleteTopic('salaries');
  await undo.apply(id);
  t.is(await firstValue(owner, 'salaries'), 'secret');
});
