/** Connectors share a process, and failures separate them. */
import test from 'ava';
import { Sandbox } from '../../../src/services/connectors/map/sandbox.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { copy, workers } from '../../support/connectors/processes.ts';
import { needs } from '../../support/optional.ts';
import { read } from '../../support/plugins.ts';
import { until } from '../../support/until.ts';

const onLinux = needs('linux').serial;

for (const [what, signal] of [
  ['dies', 'SIGKILL'],
  ['hangs', 'SIGSTOP'],
] as const)
  onLinux(`the connectors of a process that ${what} continue as two groups`, async (t) => {
    const { client, send } = await startConnectors(t, { ...copy('a'), ...copy('b'), ...copy('c') });
    await send('in', [1]);
    for (const name of 'abc') await read(client, name, 1);
    process.kill(workers()[0] as number, signal);
    await send('in', [2]);
    await until('two processes', () => workers().length === 2, { timeoutMs: 60_000 });
    for (const name of 'abc') t.is((await read(client, name, 2)).map(({ value }) => value).join(), '1,2');
    t.is(workers().length, 2);
  });

test.serial('a map that never ends does not hold up the map of another connector', async (t) => {
  const [slow, quick] = [new Sandbox(10_000), new Sandbox(1_000)];
  t.teardown(() => quick.close());
  const endless = slow.evaluate('($f := function($n) { $f($n + 1) }; $f(0))', [['{}', '{}']]);
  t.deepEqual(await Promise.race([endless, quick.evaluate('1 + 1', [['{}', '{}']])]), [['2']]);
  slow.close();
  await t.throwsAsync(endless, { message: /the connector has stopped/ });
});
