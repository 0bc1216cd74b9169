/** No value of a live setting keeps the operator from changing it back. */
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import test from 'ava';
import { connect } from '../../src/client/index.ts';
import { OPERATOR_CONNECTIONS_MAX } from '../../src/model/limits.ts';
import { livenessOf } from '../../src/model/metadata/live-settings.ts';
import { rules, settingKeys } from '../../src/settings/settings.ts';
import { start } from '../support/backup/support.ts';
import { AUTH, apiOf, command, LOGIN } from '../support/node/lockout.ts';

test.serial(
  'at the connection limit the CLI and the API work, also after a restart, and applications are refused',
  async (t) => {
    const first = await start(t, AUTH);
    await command(t, first.server, 'config', 'set', 'limits.connections=1');
    await command(t, first.server, 'status');
    await first.stop();
    const { server, url } = await start(t, { ...AUTH, data: first.data });
    await t.throwsAsync(connect({ server, ...LOGIN, connectTimeoutMs: 5_000 }), {
      message: /limits.connections allows 1/,
    });
    await command(t, server, 'export');
    // A page of the portal makes several requests at once.
    await Promise.all(Array.from({ length: 20 }, () => apiOf(url)('GET /topics')));
    await apiOf(url)('PUT /settings/limits.connections', { value: 2 });
    await (await connect({ server, ...LOGIN })).close();
  },
);

test.serial('silent connections beyond the limit neither keep an operator out nor close its connection', async (t) => {
  const { server } = await start(t, { ...AUTH, 'limits.connections': 1 });
  const operator = await connect({ server, ...LOGIN, clientId: 'callboard-cli' });
  t.teardown(() => operator.close());
  const sockets = Array.from({ length: 2 * OPERATOR_CONNECTIONS_MAX }, () =>
    connectTcp(Number(server.split(':')[1]), '127.0.0.1'),
  );
  const refusals = sockets.map((socket) => once(socket, 'data'));
  await refusals[0];
  t.true(operator.connected);
  await command(t, server, 'config', 'set', 'limits.connections=5');
  for (const refusal of refusals) t.regex(String(await refusal), /connection limit reached/);
});

const NUMBERS = [0, 0.9, 16, 2 ** 16 - 1, 2 ** 20, 2 ** 40, ...Array.from({ length: 10 }, (_, power) => 10 ** power)];

for (const extreme of ['min', 'max'] as const)
  test.serial(
    `with the live settings near their ${extreme}imum, a restarted node lets the operator unset them`,
    async (t) => {
      const first = await start(t, AUTH);
      const changed: string[] = [];
      for (const key of settingKeys.filter((key) => livenessOf(key) !== 'restart')) {
        const value = Math[extreme](...NUMBERS.filter((number) => rules[key].parse(number) !== undefined));
        if (!Number.isFinite(value)) continue;
        // Some values conflict with other settings.
        if ((await apiOf(first.url).attempt(`PUT /settings/${key}`, { value })).status < 300) changed.push(key);
      }
      t.true(changed.length > 40, changed.join());
      await first.stop();
      const { server, url } = await start(t, { ...AUTH, data: first.data });
      await apiOf(url)('GET /settings');
      await command(t, server, 'config', 'unset', ...changed);
    },
  );
