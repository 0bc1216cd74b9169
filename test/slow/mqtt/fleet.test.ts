/** A large fleet changes its subscriptions and reconnects on a busy node, and each device gets exactly its messages. */
import { deepStrictEqual, strictEqual } from 'node:assert';
import { LoadGenerator } from '../../support/mqtt-load.ts';
import { persistent, Wire } from '../../support/mqtt-wire.ts';
import { freePort, TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';

const DEVICES = 15_000;
/** Each has a publisher, and takes its devices through their steps in turn. */
const OPERATORS = 250;

/** Pauses after each step, so that the devices are at different steps. A surplus message fails the step that meets it. */
async function* device(port: number, number: number, operator: Wire): AsyncGenerator<void> {
  const name = `fleet/${number}/command`;
  const filters = [name, `fleet/${number}/#`, `+/${number}/+`];
  const [first, second] = [filters[number % 3] as string, filters[(number + 1) % 3] as string];
  const connect = () => Wire.connect(port, { ...persistent(`device-${number}`), keepalive: 0 });
  const send = async (body: string): Promise<void> => strictEqual(await operator.publish(name, body), 0);
  let wire = await connect();
  const expect = async (body: string): Promise<void> => deepStrictEqual(await wire.take(), [`${name}=${body}`]);

  await send('too early');
  strictEqual(await wire.subscribe(first), 1);
  await send('subscribed');
  yield await expect('subscribed');
  strictEqual(await wire.unsubscribe(first), 0);
  yield await send('unsubscribed');
  strictEqual(await wire.subscribe(second), 1);
  await send('subscribed again');
  yield await expect('subscribed again');
  await wire.disconnect();
  await send('offline');
  wire = await connect();
  yield await expect('offline');
  await send('reconnected');
  await expect('reconnected');
  await wire.expectNothing();
}

needs('linux')('15,000 devices on seven shards', async (t) => {
  const port = await freePort();
  const flags = [`--mqtt-port=${port}`, '--memory=7GiB', '--limits-connections=20000'];
  const node = await TestNode.start({ shards: 7, flags });
  t.teardown(() => node.dispose());
  const load = await LoadGenerator.connect(port, { publishers: 48, subscribers: 48, qos: 1, window: 1 });
  t.teardown(() => load.close());
  load.allow(Number.POSITIVE_INFINITY);

  let finished = 0;
  async function operate(index: number): Promise<void> {
    const operator = await Wire.connect(port);
    const devices = Array.from({ length: DEVICES / OPERATORS }, (_, at) =>
      device(port, at * OPERATORS + index, operator),
    );
    for (let turn = 0; devices.length > 0; turn++) {
      const at = (turn * 7 + index) % devices.length;
      if (!(await devices[at]?.next())?.done) continue;
      devices.splice(at, 1);
      finished++;
    }
  }
  await load.orFail(Promise.all(Array.from({ length: OPERATORS }, (_, index) => operate(index))));
  t.log(`${load.completed} other messages`);
  t.is(finished, DEVICES);
  t.true(load.completed > 0);
  t.notRegex(node.output, /crashed/);
});
