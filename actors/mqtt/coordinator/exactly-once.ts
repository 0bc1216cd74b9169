/**
 * Inbound QoS 2 for persistent sessions (section 4.3.3). The packet id and the message are logged in one step, so a
 * PUBLISH that is resent after any failure is stored once. A release is committed before its PUBCOMP, or a reused id
 * could be taken for a duplicate. The ids of `interval` messages are forgotten after a power failure instead.
 */

import { FreeSpace } from '../../../src/core/log/free-space.ts';
import { storageRefusal } from '../../../src/model/budgets/app-storage.ts';
import { type Fault, failed, ok, type Result } from '../../../src/model/faults.ts';
import type { NewMessage } from '../../../src/model/message.ts';
import { flushIntervalOf } from '../../../src/model/topics/topic.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { mqttOrigin } from '../../plugins/origin.ts';
import { DEFERRED } from '../../state/proposals.ts';
import type { ExactlyOnceOutcome, ExactlyOnceStep, LinkCommand } from '../contract.ts';
import { authorizeWaiting, lagsBehind, rightsVersionOf } from '../rights.ts';
import type { Environment, Respond } from './environment.ts';
import type { Sender } from './handover.ts';
import type { SessionStore } from './session.ts';
import type { Sources } from './sources.ts';

const MOVE_RETRY_MS = 20;
/** While queue memory is full, a session may not hold more ids than this. */
const IDS_MAX_WHEN_FULL = 100;

export function receiveExactlyOnce(
  { host, security, options, metadata, boot }: Environment,
  sources: Sources,
  store: SessionStore,
  { session, principal }: Sender,
  mayContinue: () => boolean,
  {
    steps,
    rightsVersion,
    origin = mqttOrigin(session.client, session.user),
  }: Extract<LinkCommand, { op: 'exactlyOnce' }>,
  respond: Respond<ExactlyOnceOutcome[]>,
): void {
  const outcomes: ExactlyOnceOutcome[] = [];
  const intercepted = new Map<NewMessage, Result<NewMessage>>();
  let open = 1;
  let isRepeated = false;
  let hasRelease = false;
  const settled = (): void => void (--open === 0 && respond(ok(outcomes)));
  const accept = ({ packetId, isPlain }: ExactlyOnceStep, topicMs = 0): number => {
    if (isPlain || store.sessions.get(session.client) !== session) return REASON.success;
    const ms = session.received === null ? topicMs : Math.min(topicMs, store.releaseIntervalOf(session));
    const unsynced = ms > 0 && boot !== undefined && { unsynced: [boot, ms] as const };
    store.change(session, { type: 'received', packetIds: [packetId], ...unsynced }, DEFERRED);
    return REASON.success;
  };

  /** The scheduler has its own log, so a crash between the two commits can repeat a delayed message. */
  const schedule = (step: ExactlyOnceStep, message: NewMessage, index: number): number => {
    open++;
    host.publish(
      [{ ...message, origin }],
      ([outcome]) => {
        outcomes[index] = outcome !== undefined && 'fault' in outcome ? outcome.fault : accept(step);
        host.whenCommitted(settled);
      },
      () => [deny(message)],
    );
    return REASON.success;
  };

  const deny = ({ topic, key }: NewMessage): Fault | null => {
    const name = sources.nameOf(sources.prefixOf(topic) ?? 0, key)?.text ?? '';
    return authorizeWaiting(security, principal, name, topic, options.topic);
  };

  /** Returns null if the step must wait. */
  const perform = (step: ExactlyOnceStep, isChecked: boolean): ExactlyOnceOutcome | null => {
    const { packetId, message, isRefused, isPlain } = step;
    const isKnown = !isPlain && session.received?.has(packetId) === true;
    if (message === null && isKnown && !isRefused)
      store.change(session, { type: 'released', packetIds: [packetId] }, store.releaseIntervalOf(session));
    else if (isKnown) isRepeated = true;
    hasRelease ||= message === null;
    if (message === null || isKnown) return isKnown ? REASON.success : REASON.packetIdNotFound;
    const denial = isChecked ? null : deny(message);
    if (denial !== null) return denial;
    if (!isPlain && host.budget.full && (session.received?.size ?? 0) >= IDS_MAX_WHEN_FULL)
      return host.refusal('another QoS 2 packet identifier');
    if (message.deliverAt !== undefined) return schedule(step, message, outcomes.length);
    const result = intercepted.get(message) as Result<NewMessage>;
    if (!result.ok) return result.fault;
    const topic = host.topics.get(message.topic);
    const space = FreeSpace.of(metadata);
    const diskFull = space.refusalOf(topic);
    if (diskFull !== null && topic?.partitions.some((log) => space.mayFindRoom(log))) return null;
    const failure =
      storageRefusal(metadata.documents, topic?.name) ?? diskFull ?? host.mover.move(result.value, settled, 'new');
    // The connection's node may have heard of a new partition first.
    if (failure !== null) return failure.code === 'OVERLOADED' || failure.code === 'UNKNOWN_PARTITION' ? null : failure;
    open++;
    return accept(step, flushIntervalOf(topic));
  };

  const proceed = (): void => {
    if (!mayContinue()) return void respond(failed('UNAVAILABLE', 'the connection has lost its session'));
    const isChecked = rightsVersion === rightsVersionOf(security, principal) || lagsBehind(security, rightsVersion);
    for (const step of steps.slice(outcomes.length)) {
      const outcome = perform(step, isChecked);
      if (outcome === null) return void host.after(MOVE_RETRY_MS, proceed);
      outcomes.push(outcome);
    }
    // A new message is answered after its append. The original of a repeated one may still be waiting for that.
    if (isRepeated) host.whenCommitted(settled);
    else if (hasRelease) host.whenLogged(settled);
    else settled();
  };
  // Delayed messages are intercepted by `publish`.
  const messages = steps.flatMap(({ message }) => (message === null || message.deliverAt !== undefined ? [] : message));
  host.intercept(
    messages,
    (results) => {
      for (const [index, result] of results.entries()) intercepted.set(messages[index] as NewMessage, result);
      proceed();
    },
    origin,
  );
}
