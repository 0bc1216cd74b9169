/** MQTT state across `kill -9` of a standalone node. */
import test from 'ava';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { persistent, Wire, willOf } from '../../support/mqtt-wire.ts';
import { TestNode } from '../../support/node.ts';
import { shardsOr } from '../../support/shards.ts';

test.serial('sessions, packet ids, retained messages and wills survive a snapshot and a kill', async (t) => {
  const port = await freePorts();
  const node = await TestNode.start({ flags: ['--mqtt-port', String(port)] });
  t.teardown(() => node.dispose());
  // This client id shares the coordinator of the retained messages, so one snapshot covers both.
  const options = persistent('$retained');
  const device = await Wire.connect(port, { ...options, will: willOf('will/reconnected') });
  const other = await Wire.connect(port, { will: willOf('will/lost') });
  for (const filter of ['out', 'will/+', '$share/g/jobs']) await device.subscribe(filter, { qos: 2 });
  await other.publish('out', 'retained', { qos: 2, retain: true });
  const { messageId } = await device.next('publish');
  device.send(device.message('in', 'once', { qos: 2, messageId: 1 }));
  await device.next('pubrec');
  for (let count = 0; count < 6; count++) await device.publish('filler', Buffer.alloc(1 << 20), { qos: 2 });
  await other.publish('jobs', 'shared');
  await node.kill();
  await node.startAgain();

  const watcher = await Wire.connect(port);
  for (const filter of ['in', 'out']) await watcher.subscribe(filter);
  t.deepEqual(await watcher.take(), ['out=retained']);
  const resumed = await Wire.connect(port, options);
  t.like(await resumed.next('publish'), { topic: 'out', messageId, dup: true });
  t.deepEqual(await resumed.take(), ['jobs=shared']);
  t.deepEqual(await resumed.take(), ['will/lost=gone']);
  t.is(await resumed.publish('in', 'once', { qos: 2, messageId: 1, dup: true }), 0);
  await watcher.expectNothing();
});

test.serial('a retained value that an update overtook during the SUBSCRIBE stays withheld after a kill', async (t) => {
  const port = await freePorts();
  const node = await TestNode.start({
    shards: shardsOr(2),
    flags: ['--mqtt-port', String(port), '--mqtt-queued-messages-max', '100000'],
  });
  t.teardown(() => node.dispose());
  const publisher = await Wire.connect(port);
  // The device acknowledges nothing, so all but its first message stay in its queue.
  const device = await Wire.connect(port, persistent('device', { receiveMaximum: 1 }));
  let sent = 0;
  const update = () =>
    publisher.send(publisher.message('state', String(++sent), { qos: 1, retain: true, messageId: sent }));
  await device.subscribe('state');
  update();
  await device.next('publish');
  const updates = setInterval(update, 1);
  for (let count = 0; count < 200; count++) await device.subscribe('state');
  clearInterval(updates);
  for (let count = 0; count < sent; count++) await publisher.next('puback');
  await publisher.publish('state', String(++sent));
  await node.kill();
  await node.startAgain();

  const resumed = await Wire.connect(port, persistent('device'));
  const values: number[] = [];
  while (values.at(-1) !== sent) values.push(Number((await resumed.take())[0]?.slice('state='.length)));
  t.deepEqual(
    values.filter((value, index) => value < (values[index - 1] ?? 0)),
    [],
  );
  t.is(values.length, sent + 200);
});
