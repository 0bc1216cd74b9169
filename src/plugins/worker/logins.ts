/** Runs a plugin's `authenticate` and `identify`: in its mailbox, or up to `concurrentLogins` at a time beside it. */
import { setImmediate as turn } from 'node:timers/promises';
import { Fifo } from '../../client/fifo.ts';
import { loginRulesOf } from '../../core/access/login-rules.ts';
import { AUTHENTICATOR_MS_MAX } from '../../model/access/access.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import type { Identity, Login } from '../index.ts';
import { type LoginCall, machineMs } from '../worker-protocol.ts';
import type { PluginActor } from './actor.ts';
import { type AnyPlugin, expect } from './definition.ts';
import type { HandlerFailures } from './handler-failures.ts';

type Decision = Result<Identity | null>;

const UNDECIDED = failed('UNAVAILABLE', 'the plugin did not decide on the login');

const handlerOf = ({ type }: Login) => (type === 'none' ? 'identify' : 'authenticate');

function checkIdentity(identity: Identity): Identity {
  const { user, expiresAt, rules } = identity;
  const isValid = typeof user === 'string' && Number.isFinite(expiresAt ?? 0);
  expect(isValid, 'the identity', { user, expiresAt }, '{ user, expiresAt?, rules? }');
  if (rules) loginRulesOf(rules);
  return structuredClone({ user, ...(expiresAt !== undefined && { expiresAt }), ...(rules && { rules }) });
}

export function loginDecider(definition: AnyPlugin, actor: PluginActor, failures: HandlerFailures, deadlineMs: number) {
  const waiting = new Fifo<() => void>();
  let unfinished = 0;
  let lastTurn: Promise<unknown> = Promise.resolve();
  /** How long the last call of the handler took. */
  let lastMs = 0;

  async function decideInMailbox(call: LoginCall): Promise<Decision> {
    let decision: Decision = UNDECIDED;
    await actor.run(async () => {
      decision = await ask(call);
    });
    return decision;
  }

  /** These calls may overlap, so a late one is given up without a restart. */
  async function decideBeside(call: LoginCall, limit: number): Promise<Decision> {
    if (++unfinished > limit) await new Promise<void>((resolve) => waiting.push(resolve));
    // Lets the process answer pings between handlers that compute, such as a password hash.
    lastTurn = lastTurn.then(() => turn());
    await lastTurn;
    const decision = await new Promise<Decision>((resolve) => {
      const timer = setTimeout(() => {
        failures.report(handlerOf(call.login), `it did not finish within its deadline of ${deadlineMs} ms`);
        resolve(UNDECIDED);
      }, deadlineMs);
      void ask(call)
        .then(resolve)
        .finally(() => clearTimeout(timer));
    });
    unfinished--;
    waiting.shift()?.();
    return decision;
  }

  /** Skips a login that would be abandoned before it is decided. Otherwise a long queue would make every one too late. */
  async function ask({ login, expiresAt = Number.POSITIVE_INFINITY }: LoginCall): Promise<Decision> {
    const startedAt = machineMs();
    if (expiresAt - startedAt < Math.min(2 * lastMs, AUTHENTICATOR_MS_MAX / 2)) return UNDECIDED;
    const handler = handlerOf(login);
    const decision = await failures.contain(handler, async () => {
      const identity = await definition[handler]?.(login, actor.context);
      return ok(identity ? checkIdentity(identity) : null);
    });
    lastMs = machineMs() - startedAt;
    return decision ?? UNDECIDED;
  }

  const { concurrentLogins } = definition;
  return (call: LoginCall) =>
    concurrentLogins === undefined ? decideInMailbox(call) : decideBeside(call, concurrentLogins);
}
