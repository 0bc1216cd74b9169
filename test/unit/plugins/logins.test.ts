/** The concurrency and expiry of a plugin's logins. */
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import { ok } from '../../../src/model/faults.ts';
import { type ActorServices, PluginActor } from '../../../src/plugins/worker/actor.ts';
import type { AnyPlugin } from '../../../src/plugins/worker/definition.ts';
import { HandlerFailures } from '../../../src/plugins/worker/handler-failures.ts';
import { loginDecider } from '../../../src/plugins/worker/logins.ts';
import { machineMs } from '../../../src/plugins/worker-protocol.ts';

async function start(members: Partial<AnyPlugin>, deadlineMs = 60_000) {
  const definition = { name: 'test', ...members };
  const failures = new HandlerFailures(String, () => undefined);
  const services = { deadlineMs: 60_000, failures } as ActorServices;
  const actor = new PluginActor(services, { plugin: 'test', node: 1 }, () => definition);
  await actor.start();
  const decide = loginDecider(definition, actor, failures, deadlineMs);
  return (username: string, expiresAt = Number.POSITIVE_INFINITY) =>
    decide({
      kind: 'authenticate',
      expiresAt,
      login: { type: 'none', username, address: '', encrypted: false },
    });
}

for (const [members, expected] of [
  [{}, 1],
  [{ concurrentLogins: 4 }, 4],
] as const) {
  test(`logins run ${expected} at a time, and an abandoned one is skipped`, async (t) => {
    const seen: string[] = [];
    let [running, most] = [0, 0];
    const login = await start({
      ...members,
      async identify({ username: user = '' }) {
        seen.push(user);
        most = Math.max(most, ++running);
        for (let turn = 0; turn < 20; turn++) await setImmediate();
        running--;
        return { user };
      },
    });
    const users = [...'abcdefghij'];
    const [abandoned, ...others] = await Promise.all([
      login('gone', machineMs() - 1),
      ...users.map((user) => login(user)),
    ]);
    t.false(abandoned?.ok);
    t.deepEqual([others, seen, most], [users.map((user) => ok({ user })), users, expected]);
  });
}

test('a concurrent login that hangs, throws or returns an invalid identity fails alone', async (t) => {
  const answers: Record<string, unknown> = {
    hang: new Promise(String),
    yes: true,
    rules: { user: 'a', rules: [{ action: 'fly', name: 'x' }] },
    code: { user: 'a', rules: String },
    good: { user: 'good' },
  };
  const identify = ({ username = '' }) => answers[username] ?? Promise.reject(null);
  const login = await start({ concurrentLogins: 1, identify: identify as never }, 100);
  const decisions = await Promise.all(['throw', ...Object.keys(answers)].map((user) => login(user)));
  t.deepEqual(
    decisions.map((decision) => decision.ok),
    [false, false, false, false, false, true],
  );
});
