/** Checks how a sink treats headers that its protocol cannot carry. */
import { needs } from '../optional.ts';
import { until } from '../until.ts';
import type { ADAPTERS } from './adapters.ts';
import { startConnectors } from './harness.ts';

type Header = [string, string | Buffer | null];

export const BINARY = Buffer.of(0, 255);
const COMMON: Header[][] = [
  [
    ['content-type', 'a'],
    ['content-type', 'b'],
  ],
  [['expires-at', 'soon']],
  [['x-large', 'x'.repeat(200_000)]],
];
export const UNFIT: Record<string, Header[][]> = {
  'mqtt out': [...COMMON, [['x-trace', BINARY]], [['x-none', null]], [['reply-to', 'a/#']]],
  'amqp out': [...COMMON, [['message-id', 'x'.repeat(256)]], [['priority', 'high']], [['delivery-mode', 'fast']]],
};
const OWN: Header[] = [
  ['dlq.error', '\0'.repeat(200_000)],
  ['x-death', BINARY],
  ['rocketmq.flag', BINARY],
];

export function testUnfitHeaders({ name, needs: need, start }: (typeof ADAPTERS)[number]): void {
  needs(need)(`${name} refuses a header that it cannot carry, unless the definition drops it`, async (t) => {
    const [peer, unfit, kind] = [await start(t), UNFIT[name.slice(0, 8)] as Header[][], name.slice(0, 4)];
    const given = (peer.definition as { to: Record<string, string | object> }).to[kind];
    const sink = (options: object) => ({
      from: { topic: 'in' },
      to: { [kind]: { ...(typeof given === 'string' ? { url: given } : given), ...options } },
    });
    const names = unfit.map((headers) => headers[0]?.[0] as string);
    const lenient = {
      dropping: sink({ dropHeaders: ['x-*', ...names.filter((one) => !one.startsWith('x-'))] }),
      ...(kind === 'mqtt' && { old: sink({ version: '3.1.1' }) }),
    };
    const { producer, status, deadLetters } = await startConnectors(t, { strict: sink({}), ...lenient });
    const send = (key: string, headers: Header[]) =>
      producer.send({ topic: 'in', key, value: 'v', headers: [['mqtt.retain', '1'], ...headers] });
    for (const headers of [...unfit, OWN]) await send('k', headers);
    for (const [index, letter] of (await deadLetters('strict', unfit.length)).entries())
      t.regex(letter.header('dlq.error') ?? '', new RegExp(`^header .${names[index]}.: .*dropHeaders$`));
    for (const connector of Object.keys(lenient))
      await status(connector, ({ written }) => written === unfit.length + 1);
    await until(async () => (await peer.received?.())?.length === 1 + Object.keys(lenient).length * (unfit.length + 1));
    if (kind !== 'mqtt') return;
    await send('a#b', []);
    t.regex((await deadLetters('dropping', 1))[0]?.header('dlq.error') ?? '', /retained value of other keys/);
  });
}
