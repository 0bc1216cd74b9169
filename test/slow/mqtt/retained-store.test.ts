/** A large store of retained messages across a kill. */
import test from 'ava';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { Wire } from '../../support/mqtt-wire.ts';
import { TestNode } from '../../support/node.ts';

const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

async function publishAll(wire: Wire, names: readonly string[], retain: boolean): Promise<void> {
  wire.send(...names.map((name, index) => wire.message(name, 'on', { retain, messageId: index + 1 })));
  for (const _ of names) await wire.next('puback');
}

test('a large retained store survives a kill', async (t) => {
  const port = await freePorts();
  const own = await TestNode.start({ flags: ['--mqtt-port', String(port)] });
  t.teardown(() => own.dispose());
  const publisher = await Wire.connect(port);
  for (const part of range(40))
    await publishAll(
      publisher,
      range(5_000).map((index) => `big/${part}/${index}`),
      true,
    );
  await own.kill();
  await own.startAgain();
  const reader = await Wire.connect(port);
  t.is(await reader.subscribe('big/#', { qos: 0 }), 0);
  t.is(new Set(await reader.take(200_000)).size, 200_000);
});
