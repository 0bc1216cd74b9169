/** Moves a business id between two standalone nodes. */
import test from 'ava';
import { BusinessId, CallboardError } from '../../../src/client/index.ts';
import { moveUnderLoad } from '../../support/client/business-ids.ts';
import { embedded, valuesIn } from '../../support/client/embedded.ts';

const west = await embedded();
const east = await embedded();
test.after.always(() => Promise.all([west.stop(), east.stop()]));

test('an id moves under load, with a backlog and a late sender, and each message arrives once', (t) =>
  moveUnderLoad(t, west, east));

test('unknown ids, invalid targets and handler errors are reported', async (t) => {
  await using id = new BusinessId(east.client, 'errors');
  await t.throwsAsync(id.move({ server: west.server, topic: 'not valid' }), { code: 'INVALID_NAME' });
  const unplaced = await t.throwsAsync(id.send({}), { instanceOf: CallboardError, message: /has no location/ });
  t.regex(unplaced.hint, /business move/);
  await id.move({ server: west.server });
  await east.client.producer().send({ topic: 'business.errors', value: 'not a move' });
  await id.send({ value: 'poison' });
  await id.move({ server: east.server });
  await t.throwsAsync(id.retire(), { message: /no group has/ });
  await t.throwsAsync(
    id.consume({ group: 'errors' }, (message) => void message.json()),
    { message: /not valid JSON/ },
  );
  await id.retire({ force: true });
  t.is((await id.locations()).length, 1);
});

test('a send that waits for a lost cluster fails when that is retired', async (t) => {
  const lost = await embedded();
  await using id = new BusinessId(east.client, 'lost', { producer: { deliveryTimeoutMs: 600_000 } });
  await id.move({ server: lost.server });
  await id.send({ value: 'stored' });
  await lost.stop();
  const failed = t.throwsAsync(id.send({ value: 'waiting' }), { code: 'CLOSED' });
  await id.move({ server: east.server });
  await id.retire({ force: true });
  await failed;
  await id.send({ value: 'moved' });
  t.deepEqual(await valuesIn(east.client, 'lost'), ['moved']);
});
